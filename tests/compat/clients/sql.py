"""Real PostgreSQL and MySQL servers on the loopback address, with a table of tokens."""

import os
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from builds import ROOT
from drivers import Stage
from testbed import PATIENCE_S, output, reserve_port, until
from workshop import Unavailable


class Database:
    def __init__(self, kind: str, stage: Stage) -> None:
        found = output(ROOT / "scripts/packages", "databases").splitlines()
        if not found:
            raise Unavailable("installing PostgreSQL and MySQL needs micromamba")
        self.kind, port = kind, reserve_port(stage.cleanups)
        programs = Path(found[kind == "mysql"])
        data = stage.cleanups.enter_context(tempfile.TemporaryDirectory())
        options: dict[str, Any] = {"cwd": data}
        if kind == "postgres":
            if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
                options |= {"user": 65534, "group": 65534, "extra_groups": []}
                os.chown(data, 65534, 65534)
            output(
                programs / "initdb",
                "--no-sync",
                "--no-locale",
                "-EUTF8",
                "-Upostgres",
                data,
                **options,
            )
            server = [
                f"{programs}/postgres",
                "-F",
                "-h127.0.0.1",
                f"-p{port}",
                "-k",
                "",
                "-D",
                data,
            ]
            url = f"postgresql://127.0.0.1:{port}/postgres?user=postgres&sslmode=disable"
            self.shell = [f"{programs}/psql", "-qXAt", "-vON_ERROR_STOP=1", url]
            self.addresses = dict.fromkeys(("go", "python", "node", "rust"), url)
            self.addresses["java"] = f"jdbc:{url}"
        else:
            server = [f"{programs}/mysqld", "--no-defaults", f"--datadir={data}", "--user=root"]
            server += [
                "--innodb-flush-method=nosync",
                "--innodb-redo-log-capacity=8M",
                "--skip-log-bin",
            ]
            output(*server, "--initialize-insecure")
            server += [
                "--bind-address=127.0.0.1",
                f"--port={port}",
                f"--socket={data}/s",
                "--mysqlx=0",
            ]
            self.shell = [
                f"{programs}/mysql",
                "--no-defaults",
                "-N",
                "-uroot",
                f"-S{data}/s",
                "sys",
            ]
            self.addresses = {
                "go": f"root@tcp(127.0.0.1:{port})/sys",
                "java": f"jdbc:mysql://127.0.0.1:{port}/sys?user=root&sslMode=DISABLED",
                "rust": f"mysql://root@127.0.0.1:{port}/sys",
            }
        self.stage, self.server, self.options = stage, server, options
        self.port = port
        self.start()
        self.ask("CREATE TABLE ledger (id SERIAL, token BIGINT)")

    def start(self) -> None:
        with (self.stage.directory / f"{self.kind}.log").open("a") as log:
            self.process = subprocess.Popen(self.server, stderr=log, **self.options)
        self.stage.cleanups.enter_context(self.process)
        self.stage.cleanups.callback(
            self.process.send_signal, signal.SIGKILL if self.kind == "mysql" else signal.SIGQUIT
        )
        until(
            f"{self.kind} serves",
            lambda: not subprocess.run(self.shell, input=b"", capture_output=True).returncode,
        )

    def stop(self) -> None:
        """Shuts down as a restart does: it ends all connections, and keeps the data."""
        self.process.send_signal(signal.SIGTERM if self.kind == "mysql" else signal.SIGINT)
        self.process.wait(PATIENCE_S)

    def ask(self, statement: str) -> list[int]:
        return [int(line) for line in output(*self.shell, input=statement).split()]

    def install_fence(self) -> None:
        self.ask(output(os.environ["RINGFENCE_CLI"], "fence", "sql", self.kind))

    def tokens(self) -> list[int]:
        return self.ask("SELECT token FROM ledger ORDER BY id")

    def rows(self) -> int:
        return self.ask("SELECT count(*) FROM ledger")[0]
