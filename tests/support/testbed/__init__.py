"""Shared by the Python of `scripts` and `tests`. It needs Python 3.9, and no other package.

| To | Use |
|---|---|
| Wait for a condition, or compare a result | `until`, `expect`, `same` |
| Get a port | `reserve_port`, `free_port` |
| Run a program | `output`, or `Program` in the background |
| Start the local cluster that users get from `ringfence-cluster` | `Cluster` |
| Choose each member's flags, addresses and signals | `members.Members`, `etcd.EtcdMembers` |
| Delay, narrow, break or balance connections | `proxy.Proxy` |
| Run the manual's commands as printed | `manual.fill` |

Import the last four names from their modules. Most load asyncio and ssl, which the demos don't
need. `python_path` in scripts/lib.sh puts this package on the path.
"""

from .checks import PATIENCE_S, Failed, expect, same, until
from .cluster import Cluster
from .ports import free_port, free_ports, is_free, is_listening, port_of, reserve_port
from .programs import Program, output, plain_environment, succeeds

__all__ = [
    "PATIENCE_S",
    "Cluster",
    "Failed",
    "Program",
    "expect",
    "free_port",
    "free_ports",
    "is_free",
    "is_listening",
    "output",
    "plain_environment",
    "port_of",
    "reserve_port",
    "same",
    "succeeds",
    "until",
]
