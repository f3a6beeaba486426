"""The files that get mutants, and the tests that judge them."""

from __future__ import annotations

from dataclasses import dataclass

CRATES = ["ringfence-core", "ringfence-raft", "ringfence-service"]
CORE = "src/engine/core"
RAFT = "src/engine/raft"
SERVICE = "src/engine/service"


@dataclass(frozen=True)
class Subject:
    # Each file, with a regular expression for the functions that belong to the subject.
    files: dict[str, str]
    # For each test program, the beginnings of its tests' names. The quickest come first.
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
        f"{SERVICE}/proposer/batch.rs": "",
    },
    unit_tests={
        "ringfence-raft": [
            "network::forward::",
            "peer_port::copies::",
            "storage::state_machine::tickets::",
            "node::writes::",
            "tests::cluster::a_leader_refuses_an_entry",
        ],
        "ringfence-service": [
            "proposer::batch::",
            "proposer::tests::",
            "proposer::patience_tests::",
        ],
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
            "membership::repaired::",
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
        "damaged-pair",
        "damaged-without-room",
    ],
    seeds={"damage": 4, "mishaps": 2},
)

LOG_REPLACEMENT = Subject(
    files={
        f"{RAFT}/storage/backends/candidate.rs": "",
        f"{RAFT}/storage/backends/disk.rs": (
            "::(of|measure|remove_tail|replace|expect_own|copy|keep_as_evidence|shrink|is_in_place"
            "|expect_own_files|rewrite)$"
        ),
        f"{RAFT}/storage/backends/layout.rs": "^(current|names|database_names|OpenFiles::.*)$",
        f"{RAFT}/storage/backends/recovery.rs": "^(in_copy|expect_sound|in_place|create|recover)$",
        f"{RAFT}/storage/backends/replacement.rs": "",
        f"{RAFT}/storage/backends/sync_marker.rs": "(is_foreign_to|write_durably)$",
        f"{RAFT}/storage/evidence.rs": "",
        f"{RAFT}/storage/held.rs": "",
        f"{RAFT}/storage/log_store/loss.rs": "",
        f"{RAFT}/storage/log_store/worker.rs": "::(finish|verify|first_kept|rewrite)$",
        f"{RAFT}/storage/paths.rs": "(is_of_database|is_half_swapped|::file)$",
    },
    unit_tests={
        "ringfence-raft": [
            "storage::evidence::",
            "storage::held::",
            "storage::log_store::loss::",
            "storage::log_store::worker::",
            "storage::repair::",
            "storage::backends::disk::tests::replacement::",
            "storage::backends::disk::tests::shrinking_",
            "storage::backends::disk::tests::a_",
            "tests::damage::a_",
            "tests::mending::",
        ]
    },
    # The simulated disk runs hardly any of this code.
    scenarios=[],
    seeds={},
)

ZEROS = Subject(
    files={f"{RAFT}/storage/backends/zeros.rs": ""},
    unit_tests={"ringfence-raft": ["storage::backends::zeros::"]},
    scenarios=[],
    seeds={},
)

DATABASE = Subject(
    files={
        f"{RAFT}/storage/backends/checking.rs": "^Opened::of$",
        f"{RAFT}/storage/backends/reader/salvage.rs": "::(read.*|last_batch|number|batches)$",
        f"{RAFT}/storage/backends/sled.rs": (
            "(::(open|copy_to|is_durable|append.*|sync)|^create|^lock)$"
        ),
        f"{RAFT}/storage/stored_file.rs": "::(contents|whole)$",
    },
    unit_tests={
        "ringfence-raft": [
            "storage::backends::sled::",
            "storage::backends::disk::tests::replacement::",
            "storage::backends::disk::tests::a_",
            "offline::",
        ]
    },
    scenarios=[],
    seeds={},
)

SNAPSHOTS = Subject(
    files={
        f"{RAFT}/storage/free_space.rs": "::(holds.*|admits_snapshot|fits_in_snapshots)$",
        f"{RAFT}/storage/snapshots/files.rs": "RealFiles|^reload",
        f"{RAFT}/storage/snapshots/format.rs": "_cluster$",
        f"{RAFT}/storage/snapshots/mod.rs": (
            "::(instance|open|remove_.*|set_damaged_aside|set_aside_bytes|bytes_of|other_bytes)$"
        ),
    },
    unit_tests={"ringfence-raft": ["storage::free_space::", "storage::snapshots::"]},
    scenarios=[],
    seeds={},
)

SENDERS = Subject(
    files={f"{RAFT}/membership/sender_check.rs": ""},
    unit_tests={"ringfence-raft": ["membership::sender_check::", "tests::instances::only_"]},
    scenarios=[],
    seeds={},
)

READMISSION = Subject(
    files={f"{RAFT}/membership/readmission.rs": ""},
    unit_tests={
        "ringfence-raft": ["membership::readmission::", "tests::catching_up::a_readmitted_"]
    },
    scenarios=["former-disk", "damaged-pair", "damaged-without-room", "restore-everywhere"],
    seeds={"lost-disk": 4},
)

RESTORED_MEMBERS = Subject(
    files={
        f"{RAFT}/membership/restored/choice.rs": (
            "(superior|has_majority|may_found|pledge_to|drops|next)$"
        ),
        f"{RAFT}/membership/restored/meeting.rs": "::(answer|ask_all|decide)$",
    },
    unit_tests={"ringfence-raft": ["membership::restored::"]},
    scenarios=["restore", "restore-everywhere", "restore-behind-partition"],
    seeds={},
)

ACCESS_RULES = Subject(
    files={
        f"{CORE}/access/change.rs": "(changed|change_access|locks_out)$",
        f"{CORE}/access/queries.rs": "PasswordsOf|HasUsers",
        f"{CORE}/access/revocations.rs": "",
        f"{CORE}/access/sessions.rs": "MayClose|::(admit_.*|outlasts_change|may_end_holdings)$",
    },
    unit_tests={
        "ringfence-core": ["access::"],
        "ringfence-service": ["access::authorization::"],
        "scripts": ["every_script_"],
    },
    scenarios=[],
    seeds={},
)

AUTHORIZATION = Subject(
    files={
        f"{SERVICE}/access/audit/claims.rs": "^(remark|names)$",
        f"{SERVICE}/access/audit/requests.rs": "(record_backup|^by)$",
        f"{SERVICE}/access/authorization/lasting.rs": "",
        f"{SERVICE}/access/authorization/mod.rs": "^(allow|caller)$",
        f"{SERVICE}/access/authorization/needs.rs": "(past_acls|is_met|_tree|tree_keys|_needs?)$",
        f"{SERVICE}/access/authorization/principal.rs": (
            "(::(at|alias|author.*|address|check.*|has_expired|cached_grants)|has_tree)$"
        ),
        f"{SERVICE}/access/authorization/writer.rs": "",
    },
    unit_tests={"ringfence-service": ["access::authorization::", "access::audit::"]},
    scenarios=[],
    seeds={},
)

IDENTITIES = Subject(
    files={
        f"{SERVICE}/access/identity/logins.rs": "::remembers$",
        f"{SERVICE}/access/identity/machine.rs": "",
        f"{SERVICE}/access/identity/mod.rs": "::(identify|by_token)$",
    },
    unit_tests={"ringfence-service": ["access::identity::"]},
    scenarios=[],
    seeds={},
)

SUBJECTS = [
    FATES,
    STARTS_AND_REPAIRS,
    LOG_REPLACEMENT,
    ZEROS,
    DATABASE,
    SNAPSHOTS,
    SENDERS,
    READMISSION,
    RESTORED_MEMBERS,
    ACCESS_RULES,
    AUTHORIZATION,
    IDENTITIES,
]
