"""Wrong endpoints and TLS files, and the words with which Go and Java must name the cause."""

import json
import re
import subprocess
from functools import partial

import builds
from drivers import Stage
from testbed import output, until
from testbed.members import Members


def mistakes(stage: Stage) -> list[tuple[str, dict[str, str]]]:
    (stage.directory / "plain").mkdir()
    secure, plain = stage.cluster(), Members(stage.directory / "plain", 1, stage.cleanups)
    secure.require_certificates()
    for name in ("ca", "stranger"):
        plain.certify(name)
    secure.start()
    plain.start()
    encrypt = "pkcs8 -topk8 -in member.key -out encrypted.key -passout pass:secret"
    output("openssl", *encrypt.split(), cwd=stage.directory)
    right, foreign = secure.operator, plain.identity("stranger")

    def only(variables: dict[str, str], *names: str) -> dict[str, str]:
        return {f"RINGFENCE_{name}": variables[f"RINGFENCE_{name}"] for name in names}

    return [
        ("it works", right),
        ("peer port", {"RINGFENCE_ENDPOINTS": plain.peers[0]}),
        ("has no TLS", right | plain.operator),
        ("RINGFENCE_CACERT", only(right, "ENDPOINTS")),
        ("requires a client certificate", only(right, "ENDPOINTS", "CACERT")),
        ("member's certificate doesn't fit", right | only(foreign, "CACERT")),
        ("check the client's certificate", right | only(foreign, "CERT", "CERT_KEY")),
        ("stranger.key.*(isn't the key|does not match)", right | only(foreign, "CERT_KEY")),
        ("no unencrypted", right | {"RINGFENCE_CERT_KEY": f"{stage.directory}/encrypted.key"}),
    ]


def check(stage: Stage, clients: list[str]) -> None:
    """An attempt has one second, which on a busy machine may end before the member answers."""
    log = stage.cleanups.enter_context((stage.directory / "answers.log").open("w"))

    def says(program: subprocess.Popen[str], words: str, variables: dict[str, str]) -> object:
        assert program.stdout
        print(json.dumps(variables), file=program.stdin, flush=True)
        log.write(answer := program.stdout.readline())
        return re.search(words, answer)

    cases = mistakes(stage)
    for client in clients:
        command = builds.go("connect") if client == "go" else builds.java("Connect")
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True) as program:
            for words, variables in cases:
                until(f"{client} says `{words}`", partial(says, program, words, variables))
