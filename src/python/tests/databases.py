"""Real PostgreSQL and MySQL servers, on Unix sockets, and a connection of each driver."""

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

import django
import django.conf
import django.db
import psycopg
import psycopg2
import pymysql
import sqlalchemy
import sqlalchemy.orm

from support import BINARIES, until
from testbed import PATIENCE_S

LEVELS = ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
DRIVERS = {
    "postgres": ["psycopg", "psycopg-autocommit", "psycopg2", "sqlalchemy", "orm", "django"],
    "mysql": ["pymysql", "pymysql-autocommit", "sqlalchemy", "orm", "django"],
}
# PostgreSQL refuses to run as root.
USER = {"user": 65534, "group": 65534, "extra_groups": []} if os.geteuid() == 0 else {}


class Database:
    """A server with the database `shop`, the fence, and a table of the tokens that have written."""

    def __init__(self, kind, directory):
        self.kind, self.directory = kind, directory
        self.socket = str(directory / "mysql.sock" if kind == "mysql" else directory)
        self.variables = {"PGHOST": self.socket, "PGUSER": "postgres", "PGDATABASE": "shop"}
        if kind == "mysql":
            self.variables = {"MYSQL_UNIX_PORT": self.socket}
        self.admin: Any = None

    def program(self, name):
        return Path(os.environ[f"{self.kind.upper()}_PROGRAMS"], name)

    def connect(self, database="shop", **options):
        if self.kind == "mysql":
            return pymysql.connect(
                unix_socket=self.socket,
                user="root",
                database=database,
                ssl_disabled=True,
                **options,
            )
        return psycopg.connect(host=self.socket, user="postgres", dbname=database, **options)

    def url(self, driver):
        if self.kind == "mysql":
            return f"mysql+{driver}://root@/shop?unix_socket={self.socket}"
        return f"postgresql+{driver}://postgres@/shop?host={self.socket}"

    def ask(self, statement):
        """Returns the first column of the result."""
        with self.admin.cursor() as cursor:
            cursor.execute(statement)
            return [row[0] for row in cursor.fetchall()] if cursor.description else []

    def install(self):
        """As the manual says."""
        script = subprocess.check_output([BINARIES / "ringfence", "fence", "sql", self.kind])
        command = [self.program("psql"), "-qX", "-v", "ON_ERROR_STOP=1"]
        if self.kind == "mysql":
            command = [self.program("mysql"), "--no-defaults", "-uroot", "-S", self.socket, "shop"]
        subprocess.run(command, input=script, env=os.environ | self.variables, check=True)

    def has_waiter(self):
        if self.kind == "mysql":
            return self.ask("SELECT 1 FROM performance_schema.data_lock_waits")
        return self.ask("SELECT 1 FROM pg_locks WHERE NOT granted")

    def written(self):
        return self.ask("SELECT token FROM ledger ORDER BY id")

    def _commands(self):
        data = self.directory / "data"
        if self.kind == "mysql":
            server = [self.program("mysqld"), "--no-defaults", f"--datadir={data}"]
            server += ["--innodb-flush-method=nosync", "--innodb-doublewrite=0", "--skip-log-bin"]
            server += ["--innodb-redo-log-capacity=8M", f"--tmpdir={self.directory}"]
            server += ["--user=root"] if USER else []
            network = ["--skip-networking", "--mysqlx=0", f"--socket={self.socket}"]
            return [*server, "--initialize-insecure"], [*server, *network]
        options = ["-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-locale", "--no-sync"]
        server = [self.program("postgres"), "-D", data, "-F", "-h", "", "-k", self.socket]
        return [self.program("initdb"), *options, data], server

    def _create(self, server, log):
        def first_connection():
            assert server.poll() is None, log.read_text()
            try:
                return self.connect(
                    "mysql" if self.kind == "mysql" else "postgres", autocommit=True
                )
            except (psycopg.OperationalError, pymysql.OperationalError):
                return None

        with closing(until(first_connection)) as connection, connection.cursor() as cursor:
            cursor.execute("CREATE DATABASE shop")
        self.admin = self.connect(autocommit=True)
        self.ask("CREATE TABLE ledger (id SERIAL PRIMARY KEY, token BIGINT)")
        self.install()


@contextmanager
def running(kind):
    # pytest's own directories are closed to other users.
    with tempfile.TemporaryDirectory(prefix=f"ringfence-{kind}-") as directory:
        # MySQL allows root on request, and can then be installed where only root may read.
        user = USER if kind == "postgres" else {}
        if user:
            shutil.chown(directory, USER["user"], USER["group"])
        database, log = Database(kind, Path(directory)), Path(directory, "log")
        initialize, serve = database._commands()
        with log.open("w") as output:
            options = {"cwd": directory, "stdout": output, "stderr": output, **user}
            assert subprocess.call(initialize, **options) == 0, log.read_text()
            server = subprocess.Popen(serve, **options)
        try:
            database._create(server, log)
            yield database
        finally:
            server.send_signal(signal.SIGKILL if kind == "mysql" else signal.SIGQUIT)
            server.wait(PATIENCE_S)


class Link(NamedTuple):
    """A driver's connection, and the way to run a statement on it."""

    connection: Any
    execute: Any


def _with_cursor(connection):
    def execute(statement):
        with connection.cursor() as cursor:
            cursor.execute(statement)

    return Link(connection, execute)


def _django(database, level):
    if not django.conf.settings.configured:
        pymysql.install_as_MySQLdb()
        django.conf.settings.configure(DATABASES={"default": {}})
        django.setup()
    if database.kind == "mysql":
        options = {"isolation_level": level.lower(), "ssl_disabled": True}
        settings = {"ENGINE": "django.db.backends.mysql", "USER": "root"}
    else:
        options = {"isolation_level": psycopg.IsolationLevel[level.replace(" ", "_")]}
        settings = {"ENGINE": "django.db.backends.postgresql", "USER": "postgres"}
    settings |= {"NAME": "shop", "HOST": database.socket, "OPTIONS": options}
    connections = django.db.connections
    alias = f"{database.kind} {level}"
    connections.settings[alias] = connections.configure_settings({"default": settings})["default"]
    return connections[alias]


@contextmanager
def link(database, driver, level="READ COMMITTED"):
    if driver in ("sqlalchemy", "orm"):
        url = database.url("pymysql" if database.kind == "mysql" else "psycopg")
        engine = sqlalchemy.create_engine(url, isolation_level=level)
        with sqlalchemy.orm.Session(engine) if driver == "orm" else engine.connect() as connection:
            yield Link(connection, lambda statement: connection.execute(sqlalchemy.text(statement)))
        engine.dispose()
        return
    if driver == "django":
        connection = _django(database, level)
    elif driver == "psycopg2":
        connection = psycopg2.connect(host=database.socket, user="postgres", dbname="shop")
        connection.set_session(isolation_level=level)
    else:
        connection = database.connect(autocommit=driver.endswith("autocommit"))
        if database.kind == "mysql":
            _with_cursor(connection).execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
        else:
            connection.isolation_level = psycopg.IsolationLevel[level.replace(" ", "_")]
    try:
        yield _with_cursor(connection)
    finally:
        with suppress(pymysql.Error):  # The fence may have closed it.
            connection.close()
