// Tests the test kit in Jest, which has its own globals and modules.
/* global expect, jest, test */
/* eslint-disable @typescript-eslint/no-require-imports */

const { LockLostError } = require("ringfence");
const { withServer } = require("ringfence/testing");

jest.useFakeTimers();

test("work stops when its lock is lost", async () => {
  await withServer(async (server) => {
    const work = async (lock) => {
      await server.killLeader();
      await server.lose(lock);
      expect(lock.signal.aborted).toBe(true);
    };
    const result = server.client().withLock("a", { ttl: 1_800_000 }, work);
    const loss = await result.catch((error) => error);
    expect(loss).toBeInstanceOf(LockLostError);
    expect(loss.cause).toBeUndefined();
  });
}, 180_000);
