"""Runs the tests of src/node/tests against the same cluster."""

import pytest

from support import NODE_APPLICATION, needs_node, succeeds


@needs_node
def test_node(start):
    succeeds(start("node", "--test", NODE_APPLICATION / "client.test.mjs"))


@needs_node
@pytest.mark.parametrize("file", ["campaign", "coordination", "enclosing", "kit", "view"])
def test_node_with_the_kit(start, file):
    succeeds(start("node", "--test", NODE_APPLICATION / f"{file}.test.mjs"))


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


@needs_node
def test_the_files_that_a_tracer_ships_take_a_lock(start, name, tmp_path):
    """Next.js chooses the files of a standalone build with this tracer."""
    ship = """
        require("@vercel/nft").nodeFileTrace([require.resolve("ringfence")]).then((traced) => {
          for (const file of traced.fileList) fs.cpSync(file, path.join(process.argv[1], file));
        });
    """
    succeeds(start("env", "--chdir", NODE_APPLICATION, "node", "-e", ship, tmp_path))
    lock = f'new (require("ringfence").Client)().withLock("{name}", () => {{}})'
    succeeds(start("node", "-e", lock))
