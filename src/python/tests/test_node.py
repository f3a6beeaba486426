"""Runs the tests of src/node/tests against the same cluster."""

import pytest

from support import NODE_APPLICATION, needs_node, succeeds


@needs_node
def test_node(start):
    succeeds(start("node", "--test", NODE_APPLICATION / "client.test.mjs"))


@needs_node
@pytest.mark.parametrize("file", ["coordination.test.mjs", "kit.test.mjs", "view.test.mjs"])
def test_node_with_the_kit(start, file):
    succeeds(start("node", "--test", NODE_APPLICATION / file))


@needs_node
@pytest.mark.parametrize(
    "command",
    [
        "node --test testing/invoices.test.mjs",
        "../node_modules/.bin/vitest run --root testing --pool threads invoices.spec",
        "../node_modules/.bin/jest --transform {} --testRegex kit.jest.cjs --no-watchman",
    ],
    ids=["test", "vitest", "jest"],
)
def test_node_runners_use_the_kit(start, command):
    succeeds(start("env", "--chdir", NODE_APPLICATION, *command.split()))
