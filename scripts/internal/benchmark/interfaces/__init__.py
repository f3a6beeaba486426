"""`scripts/bench --interfaces`: times each language and protocol beside its usual rival.

| Module | Its job |
|---|---|
| `catalogue` | Lists the interfaces and the rows |
| `commands` | Builds the programs of ../drivers, with pinned clients |
| `driver` | Asks one of those programs for a turn |
| `servers` | Starts the systems, and fills them with keys |
| `report` | Makes the table |

docs/interface-benchmarks.md explains the method.
"""
