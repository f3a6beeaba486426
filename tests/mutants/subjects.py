"""The files that get mutants, and the tests that judge them."""

from __future__ import annotations

from dataclasses import dataclass

RAFT = "src/engine/raft"


@dataclass(frozen=True)
class Subject:
    # Each file, with a regular expression for the functions that belong to the subject.
    files: dict[str, str]
    # For each crate, the beginnings of its unit tests' names. The quickest come first.
    unit_tests: dict[str, list[str]]
    scenarios: list[str]
    # For each profile, the number of seeds. They count from 1.
    seeds: dict[str, int]


FATES = Subject(
    files={
        f"{RAFT}/network/forward.rs": "::(propose|failure)$",
        f"{RAFT}/node/writes.rs": "",
        f"{RAFT}/peer_port/copies.rs": "",
        f"{RAFT}/storage/state_machine/tickets.rs": "",
        "src/engine/service/proposer/batch.rs": "",
    },
    unit_tests={
        "ringfence-raft": [
            "network::forward::",
            "peer_port::copies::",
            "storage::state_machine::tickets::",
            "tests::cluster::a_leader_refuses_an_entry",
        ],
        "ringfence-service": ["proposer::tests::", "proposer::patience_tests::"],
    },
    scenarios=[
        "late-batch",
        "repeated-batch",
        "batch-in-snapshot",
        "batch-from-disk",
        "evicted-batch",
        "refused-copy",
        "severed-unchecked",
        "overwritten-entry",
        "discarded-entry",
        "discarded-batch",
        "half-refused-batch",
    ],
    seeds={"hiccups": 4, "fates": 10},
)

STARTS_AND_REPAIRS = Subject(
    files={
        f"{RAFT}/membership/repaired.rs": "",
        f"{RAFT}/storage/disk/examination.rs": "",
        f"{RAFT}/storage/disk/mod.rs": "",
        f"{RAFT}/storage/disk/verdict.rs": "",
        f"{RAFT}/storage/repair/home.rs": "",
        f"{RAFT}/storage/repair/member_file.rs": "",
        f"{RAFT}/storage/repair/rules.rs": "",
        f"{RAFT}/storage/repair/waiting.rs": "",
    },
    unit_tests={
        "ringfence-raft": [
            "storage::disk::",
            "storage::repair::",
            "tests::startup::",
            "tests::damage::only_",
            "tests::damage::a_",
            "tests::damage::every_",
        ]
    },
    scenarios=[
        "damaged-twice",
        "damaged-identity",
        "damaged-majority",
        "damaged-founder",
        "damaged-beside-other-instance",
        "damaged-beside-former-members",
        "damaged-beside-rollback",
        "damaged-everywhere",
    ],
    seeds={"damage": 4, "mishaps": 2},
)

SUBJECTS = [FATES, STARTS_AND_REPAIRS]
CRATES = sorted({crate for subject in SUBJECTS for crate in subject.unit_tests})
