"""Says how each example gets its job, or why it doesn't run. example.py explains the fields."""

from __future__ import annotations

import re
from functools import partial

from example import Example, Safety
from sources import Source
from testbed import Failed

STOPS, FENCES, KEEPS = Safety
# Each such line of the manual runs, with the job as its command.
RUNS_COMMAND = re.compile(r"ringfence (?:once|(?:lock|elect|shards) run) .*?(?= -- )")
# curl exits with 7 until the service listens.
POST = "while curl -sX POST --noproxy '*' {}; (($? == 7)); do sleep 0.2; done"
SHIP = "UPDATE orders"
LOCAL = "127.0.0.1:7601"
MANY = "100000"

shell = partial(Example, "shell")
python = partial(Example, "python")
node = partial(Example, "node")
go = partial(Example, "go")
java = partial(Example, "java")
rust = partial(Example, "rust")
folder = partial(Example, "folder")

COMMAND = "steps.command()"
TASK = "await steps.task()"
DEAF_NODE = "await steps.work();"
DEAF_GO = "takeStepsDespiteLoss()"
JAVA = "jobs.Steps.work();"
RUST = "crate::steps::work().await;"

GO_SHIPPER = """EXAMPLE
func main() {
    db, _ := sql.Open("postgres", os.Getenv("DATABASE_URL"))
    client, _ := ringfence.New()
    lock, _ := client.Lock(context.Background(), "orders")
    Ship(context.Background(), lock, db)
}
"""
JAVA_SHIPPER = """EXAMPLE
class Shipper {
  public static void main(String[] arguments) throws Exception {
    var database = java.sql.DriverManager.getConnection(System.getenv("DATABASE_URL"));
    Shop.ship(ringfence.Ringfence.connect().lock("orders").acquire(), database);
  }
}
"""
RUST_FRAGMENT = f"""
use ringfence_client::{{Client, Error, Op, Term, Txn, WorkError}};
use std::time::Duration;
async fn write_report<T>(_token: T) -> Result<(), Error> {{ {RUST} Ok(()) }}
async fn schedule(_term: Term) -> Result<(), WorkError> {{ {RUST} Ok(()) }}
#[tokio::main]
async fn main() -> Result<(), WorkError> {{
    let client = Client::from_environment()?;
    let yield_after = Duration::from_secs(30);
    EXAMPLE
    Ok(())
}}
"""
RUST_SHARDS = """EXAMPLE
#[tokio::main]
async fn main() -> Result<(), ringfence_client::WorkError> {
    Err(reports(&Client::from_environment()?).failed().await.into())
}
"""

# fmt: off
EXAMPLES = [
    shell("fenced-databases.md:ship.sh", STOPS, edits={"-c 'psql": "-c './job.sh; psql"},
          database="postgres"),

    Example("http", "examples:http/hold.sh", STOPS, edits={LOCAL: "$RINGFENCE_ENDPOINTS"}),
    Example("http", "examples:http/hold.py", STOPS, "steps.work()", "# Your work",
            {f'"{LOCAL}"': 'os.environ["RINGFENCE_ENDPOINTS"]'}),
    Example("http", "examples:http/hold.mjs", STOPS, DEAF_NODE, "// Your work",
            {LOCAL: '" + process.env.RINGFENCE_ENDPOINTS + "'}),
    Example("http", "examples:http/hold.go", STOPS, DEAF_GO, "// Your work",
            {LOCAL: '" + endpoint() + "'}),

    folder("examples:python-grpc/main.py", STOPS, "steps.take()", "# Your work",
           {"range(1, 11)": f"range(1, {MANY})"}),
    folder("examples:go-grpc/main.go", STOPS, "takeStep()", "// Your work",
           {"step <= 10": f"step <= {MANY}"}),
    folder("examples:java-grpc/src/Locked.java", STOPS, "jobs.Steps.take();", "// Your work",
           {"step <= 10": f"step <= {MANY}"}),
    folder("examples:go-etcd/main.go", FENCES, DEAF_GO, "fenced(etcd.OpPut", outlasts_outage=True),
    folder("examples:java-etcd/src/Locked.java", FENCES, JAVA, "var put =", outlasts_outage=True),

    python("python.md:lock.py", STOPS, COMMAND, "lock.kv.put"),
    python("python.md:leader.py", STOPS, COMMAND, "term.sleep"),
    python("python.md:decorated.py", STOPS, COMMAND, "client.kv.put"),
    python("python.md:transfer.py", STOPS, COMMAND, "locks.kv.put"),
    python("python.md:preferred.py", STOPS, COMMAND, "term.sleep"),
    python("python.md:importer.py", STOPS, COMMAND, "import_batch", database="postgres"),
    python("python.md:session.py", STOPS, COMMAND, "print("),
    python("python.md:once.py", STOPS, COMMAND, "lock.kv.put"),
    python("python.md:asynchronous.py", STOPS, TASK, "lock.kv.put"),
    python("python.md:web.py", STOPS,
           command="python -m gunicorn --preload --workers 2 --timeout 0 --bind $LISTEN"
                   " web:application",
           request=POST.format("http://$LISTEN")),
    python("python.md:tasks.py", STOPS,
           command="python -m celery --app tasks worker --concurrency 1 --loglevel INFO"
                   " --without-mingle --without-gossip",
           request="python -c 'import tasks; tasks.report_task.delay()'", notice="Retry in"),
    python("python.md:api.py", FENCES, command="python -m uvicorn --uds api.sock api:app"),
    python("python.md:schedule.py", FENCES),
    python("fenced-databases.md:ship_orm.py", STOPS, COMMAND, SHIP, database="postgres"),
    python("fenced-databases.md:ship.py", STOPS, COMMAND, SHIP, database="postgres"),
    python("fenced-databases.md:ship_async.py", STOPS, TASK, SHIP, database="postgres"),
    python("testing-your-code.md:invoices.py", STOPS,
           frame="EXAMPLE\nsend_invoices(ringfence.Client(), steps.take)"),

    node("node.md:lock.mts", FENCES, DEAF_NODE, "lock.kv.put"),
    node("node.md:leader.mts", STOPS, "steps.take();", "term.sleep"),
    node("node.md:using.mts", STOPS, "await steps.work(lock.signal);", "console.log"),
    node("node.md:transfer.mts", FENCES, DEAF_NODE, "locks.kv.put"),
    node("node.md:preferred.mts", STOPS, "await steps.work(term.signal);", "term.sleep"),
    node("node.md:importer.mts", FENCES, DEAF_NODE, "term.fenced", database="postgres"),
    node("node.md:session.mts", STOPS,
         edits={"() => console.log(": "(lock) => steps.work(lock.signal, "}),
    node("node.md:once.mts", FENCES, DEAF_NODE, "client.kv.put"),
    node("node.md:decorated.mts", FENCES, DEAF_NODE, "client.kv.put"),
    node("node.md:server.mts", FENCES, command="env PORT=server.sock node server.mjs",
         request=POST.format("--unix-socket server.sock http://localhost/report")),
    node("node.md:worker.mts", FENCES),
    node("fenced-databases.md:ship_orm.mjs", FENCES, DEAF_NODE, 'tx("orders")',
         database="postgres"),
    node("fenced-databases.md:ship.mjs", FENCES, DEAF_NODE, SHIP, database="postgres"),
    node("testing-your-code.md:invoices.mjs", STOPS,
         frame='EXAMPLE\nimport { Client } from "ringfence";\n'
               "await sendInvoices(new Client(), steps.take);"),

    go("go.md:lock/main.go", FENCES, DEAF_GO, "lock.KV().Put"),
    go("go.md:leader/main.go", STOPS, "takeSteps(ctx)", "// Your work"),
    go("go.md:importer/main.go", FENCES, DEAF_GO, "var cursor", database="postgres"),
    go("go.md:service/main.go", FENCES, DEAF_GO, 'store(ctx, term, "prices")', lock="publisher",
       keys="prices"),
    go("go.md:shop/ship.go", FENCES, DEAF_GO, SHIP,
       {"package shop": 'package main\nimport ("os"; _ "github.com/lib/pq")'}, GO_SHIPPER,
       database="postgres"),

    java("java.md:LockExample.java", FENCES, JAVA, "lock.kv().put"),
    java("java.md:LeaderExample.java", STOPS, "jobs.Steps.take();", "// One step"),
    java("java.md:Importer.java", STOPS, JAVA, "batch.executeQuery", database="postgres"),
    java("java.md:shop/Service.java", STOPS, JAVA, 'store(term, "prices")', lock="publisher",
         keys="prices"),
    java("java.md:Shop.java", FENCES, JAVA, SHIP, frame=JAVA_SHIPPER, command="java Shipper",
         database="postgres"),
    java("java.md:locking/RingfenceLockProvider.java", KEEPS, command="java locking.Scheduled"),

    rust("README.md:while_leading", STOPS, RUST, "term.kv().put",
         {f'connect(["http://{LOCAL}"]).await': "from_environment()"}),
    rust("rust.md:lock.rs", STOPS, RUST, "lock.kv().put"),
    rust("rust.md:leader.rs", STOPS, RUST, "term.sleep"),
    rust("rust.md:guard.rs", FENCES, RUST, "guard.kv().put"),
    rust("rust.md:handover.rs", STOPS, "crate::steps::take();", "cursor += 1",
         {"second * 2)": f"second * {MANY})"}),
    rust("rust.md:importer.rs", STOPS, RUST, "import_batch", database="postgres"),
    rust("rust.md:latch.rs", FENCES, RUST, "term.kv().put"),
    rust("rust.md:postgres.rs", STOPS, RUST, SHIP, database="postgres"),
    rust("rust.md:mysql.rs", STOPS, RUST, SHIP, database="mysql"),
    rust("rust.md:tasks.rs", STOPS, "crate::steps::take();", "std::thread::sleep",
         {"0..10": f"0..{MANY}"}),
    rust("rust.md:service.rs", STOPS, RUST, "term.kv().put", database="postgres"),
    rust("locks.md:max_hold(", STOPS, frame=RUST_FRAGMENT),
    rust("locks.md:lock_all(", FENCES, RUST, "locks.kv().txn", frame=RUST_FRAGMENT),
    rust("locks.md:while_leading(", STOPS, frame=RUST_FRAGMENT),
    rust("patterns/shards.md:share.leaving()", STOPS, RUST, "share.leaving()",
         {"connect(ringfence_client::LOCAL_ENDPOINTS).await": "from_environment()", "32": "1"}),
    rust("patterns/shards.md:when_holds", STOPS, RUST, "let put", {"32": "1"}, RUST_SHARDS),
]

# The code that doesn't run here, by the reason.
EXCUSES = {
    "It holds no lock": [
        "locks.md:.owners(", "fenced-databases.md:s3.py", "simulation.md:World",
        "simulation.md:Scenario {", "operations.md:cluster top --once",
    ],
    "It only shows the request. The programs of docs/examples make it, and have a job": [
        "README.md:Lock/Hold", "http.md:/hold", "http.md:/acquire", "languages.md:/hold",
        "local-cluster.md:/hold", "locks.md:/hold",
    ],
    "It runs as a part of main.py": ["examples:python-grpc/hold.py"],
    "It gives up its lock after half a second, before a fault can matter": [
        "python.md:limited.py", "node.md:limited.mts",
    ],
    "It needs roles, and otherwise equals the other lines with `lock run`": [
        "run-it-next-week.md:--credentials web.token lock run",
    ],
    "It is a test, which takes the lock away from its own job": [
        "go.md:shop/ship_test.go", "java.md:JobTest.java", "testing-your-code.md:stops.rs",
        "testing-your-code.md:test_invoices.py", "testing-your-code.md:invoices.test.mjs",
    ],
    "Another system's client holds the lock, and only prints": [
        "local-cluster.md:etcdctl", "from-redis.md:fenced.py", "from-redis.md:fenced.mjs",
        "from-redis.md:fenced.go",
    ],
    "`scripts/zookeeper examples` shows that its job can't write after the lock's end": [
        "from-zookeeper.md:Fenced.java", "from-zookeeper.md:fenced.py",
    ],
}
# fmt: on


def with_texts(sources: list[Source]) -> list[tuple[Example, str]]:
    """Returns each example with its printed text. Fails unless the table covers the manual."""
    found = []
    for example in EXAMPLES:
        texts = [one.text for one in sources if one.matches(example.source) and not one.is_command]
        if len(texts) != 1:
            raise Failed(f"the manual has {example.source} {len(texts)} times, not once")
        found.append((example, texts[0]))
    excused = [reference for references in EXCUSES.values() for reference in references]
    if stale := [one for one in excused if not any(source.matches(one) for source in sources)]:
        raise Failed(f"the manual no longer has {', '.join(stale)}")
    commands, missing = {}, []
    for source in sources:
        if source.is_command and (command := RUNS_COMMAND.search(source.text)):
            example = shell(command[0], STOPS)
            commands[example.name] = (example, f"{command[0]} -- ./job.sh")
        elif not any(map(source.matches, excused)) and (
            source.is_command or not any(source.matches(one.source) for one in EXAMPLES)
        ):
            missing.append(str(source))
    if missing:
        raise Failed("\n".join(["tests/compat/owners/table.py lacks these examples:", *missing]))
    return [*commands.values(), *found]
