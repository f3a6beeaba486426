"""Ringfence beside what people use now, measured on one machine. See scripts/bench, which builds what this runs.

| Modules | Their job |
|---|---|
| `chosen`, `full_run` | List a run's parts: those of the options, or all of the published page |
| `parts` | Runs the parts, and saves their `results` |
| `same_client`, `java_client`, `distance`, `curves`, `failover`, `storm`, `repeats` | Measure one part each |
| `last_release` | Compares with the last release |
| `interfaces` | Times each language and protocol, through the programs of `drivers` |
| `turns` | Alternates between the sides of a comparison |
| `measuring` | Runs one workload, and observes the servers |
| `spread` | Sums up rounds, and tells a win from a tie |
| `partition` | Cuts a peer's leader off |
| `systems` | Starts and stops the servers |
| `targets`, `table`, `page`, `publish` | Judge and show the results |
"""
