"""Prints the breaking changes between the packages in two folders.

griffe's own command takes the older package only from git or from a registry.
"""

import re
import sys

import griffe

COLOUR = re.compile(r"\x1b\[[\d;]*m")
# The file and the line change whenever other code moves.
LOCATION = re.compile(r"^.*?:\d+: ")

before, now = (
    griffe.load("ringfence", search_paths=[folder], allow_inspection=False, resolve_aliases=True)
    for folder in sys.argv[1:]
)
for change in griffe.find_breaking_changes(before, now):
    # griffe takes the expression that `__init__` assigns for an attribute's value.
    is_value = change.kind is griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
    if not (is_value and "instance-attribute" in change.obj.labels):
        explanation = LOCATION.sub("", COLOUR.sub("", change.explain()))
        module = change.obj.parent.module if change.obj.parent else change.obj
        print(f"{module.path}:", *explanation.split())
