"""Signals, exits, forks, gevent, outages and settings, each in a process of its own."""

import signal

from support import HAS_NODE, LONG_TTL, NODE_APPLICATION, claims, revoke, succeeds, until


def test_ctrl_c_withdraws_the_claim(client, name, python):
    with client.lock(name):
        program = python(f"""
            import ringfence, signal
            signal.signal(signal.SIGINT, signal.default_int_handler)
            try:
                ringfence.Client().lock(name, ttl={LONG_TTL}).acquire()
            except KeyboardInterrupt:
                print("interrupted")
                signal.pause()
        """)
        until(lambda: len(claims(client, name)) == 2)
        program.process.send_signal(signal.SIGINT)
        program.until("interrupted")
        until(lambda: len(claims(client, name)) == 1)


def test_an_exit_releases_quietly(client, name, python):
    program = python(f"""
        import ringfence, threading
        leading = threading.Event()
        def lead():
            for term in ringfence.Client().election(name + "/a").lead(ttl={LONG_TTL}):
                with term:
                    leading.set()
                    term.sleep()
        threading.Thread(target=lead, daemon=True).start()
        ringfence.Client().lock(name + "/b", ttl={LONG_TTL}).acquire()
        leading.wait()
    """)
    assert (program.ended(), program.said()) == (0, [])
    until(lambda: not claims(client, name))


def test_an_exit_survives_a_daemon_thread_that_is_entering_a_block(python):
    program = python("""
        import ringfence, sys, threading, time
        entering = threading.Event()
        class SlowExit:
            def __del__(self, sleep=time.sleep):
                sleep(0.1)
        def enter():
            entering.set()
            while True:
                time.sleep(0.001)
        lock = ringfence.Client().lock(name)
        lock._enter, sys.slow_exit = enter, SlowExit()
        threading.Thread(target=lock.__enter__, daemon=True).start()
        entering.wait()
    """)
    assert (program.ended(), program.said()) == (0, [])


def test_children_reconnect_and_leave_the_parents_lock_alone(client, name, python):
    program = python("""
        import os, ringfence, sys, threading
        client = ringfence.Client(timeout=180)
        def read():
            while True:
                client.kv.get(name)
        for _ in range(2):
            threading.Thread(target=read, daemon=True).start()
        with client.lock(name, ttl=180) as lock:
            for _ in range(8):
                if os.fork() == 0:
                    try:
                        lock.token
                    except ringfence.ForkedError:
                        with client.lock(name + "-child") as own:
                            own.kv.put(name, "child")
                    sys.exit()
                assert os.wait()[1] == 0
            lock.kv.put(name, "parent")
    """)
    succeeds(program)
    assert client.kv.entry(name).version == 9


def test_threads_end_with_the_last_client_and_return_with_the_next(cluster, name, python):
    program = python("""
        import ringfence, threading
        for _ in range(5):
            with ringfence.Client(timeout=180) as client, client.lock(name, ttl=1800):
                pass
        for thread in set(threading.enumerate()) - {threading.current_thread()}:
            thread.join()
        client, lost = ringfence.Client(timeout=180), threading.Event()
        print("token", client.lock(name, ttl=1800, on_lost=lambda _: lost.set()).acquire().token)
        lost.wait()
    """)
    revoke(cluster, name, program.until("token"))
    succeeds(program)


def test_greenlets_run_while_others_wait(cluster, name, python):
    program = python("""
        from gevent import monkey; monkey.patch_all()
        import gevent, ringfence, threading
        client, lost = ringfence.Client(), threading.Event()
        def hold():
            with client.lock(name):
                gevent.sleep(0.01)
        gevent.joinall([gevent.spawn(hold) for _ in range(5)], raise_error=True)
        with client.lock(name, on_lost=lambda _: lost.set()) as lock:
            print("token", lock.token)
            lost.wait()
            print("not interrupted")
    """)
    revoke(cluster, name, program.until("token"))
    program.until("not interrupted")
    program.until("ringfence.errors.LockLostError")


def test_holders_stop_when_the_cluster_dies(new_cluster, python, start):
    threads = """
        import ringfence, time
        with ringfence.Client().lock("threads", ttl=4):
            print("held")
            while True:
                time.sleep(0.05)
    """
    tasks = """
        import asyncio, ringfence.aio
        async def main():
            async with ringfence.aio.Client().lock("tasks", ttl=4):
                print("held")
                await asyncio.Event().wait()
        asyncio.run(main())
    """
    with new_cluster("--nodes", "1") as lone:
        programs = [python(threads, on=lone), python(tasks, on=lone)]
        if HAS_NODE:
            programs.append(start("node", NODE_APPLICATION / "outage.mjs", on=lone))
        for program in programs:
            program.until("held")
        lone.control("kill", "1")
        late = python("import ringfence; ringfence.Client(timeout=1).session().open()", on=lone)
        for program in programs:
            assert program.ended() == 1
            assert any("LockLostError: the lock" in line for line in program.said())
        late.until("ringfence.errors.UnavailableError")


def test_certificates_and_logins_are_found_as_by_the_command_line(
    new_cluster, python, start, tmp_path
):
    write = "import ringfence; ringfence.Client().kv.put(name, '')"
    with new_cluster("--nodes", "1", "--tls") as secure:
        for variable, file in {
            "CACERT": "ca.pem",
            "CERT": "client.pem",
            "CERT_KEY": "client.key",
        }.items():
            secure.environment[f"RINGFENCE_{variable}"] = str(secure.directory / "certs" / file)
        secure.enforce_roles()
        # `access on` has saved a login, and RINGFENCE_CREDENTIALS names another token.
        token = secure.environment.pop("RINGFENCE_CREDENTIALS")
        succeeds(python(write, on=secure))
        if HAS_NODE:
            succeeds(start("node", NODE_APPLICATION / "dist/lock.mjs", on=secure))
        secure.environment["XDG_CONFIG_HOME"] = str(tmp_path)
        assert "FORBIDDEN" in python(write, on=secure).until("ringfence.errors.RefusedError")
        secure.environment["RINGFENCE_CREDENTIALS"] = token
        succeeds(python(write, on=secure))


def test_the_packages_threads_take_no_blocked_signal(python):
    program = python("""
        import os, pathlib, queue, re, ringfence, signal
        client, masks = ringfence.Client(timeout=1800), queue.Queue()
        mask = lambda: signal.pthread_sigmask(signal.SIG_BLOCK, [])
        usual = mask()
        with client.lock(name, ttl=1800):
            for thread in pathlib.Path("/proc/self/task").iterdir():
                blocked = int(re.findall("SigBlk:(.*)", (thread / "status").read_text())[0], 16)
                assert blocked >> (signal.SIGTERM - 1) & 1 == (thread.name != str(os.getpid()))
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            os.kill(os.getpid(), signal.SIGTERM)
        signal.sigwait([signal.SIGTERM])
        signal.pthread_sigmask(signal.SIG_SETMASK, usual)
        # The child processes of a callback inherit its mask.
        client.lock(name, ttl=1800, on_lost=lambda _: masks.put(mask())).acquire()
        client.close()
        assert masks.get() == usual
    """)
    succeeds(program)
