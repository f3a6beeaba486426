"""Prints the breaking changes between the packages in two folders.

griffe's own command takes the older package only from git or from a registry.
"""

import sys

import griffe

before, now = (
    griffe.load("ringfence", search_paths=[folder], allow_inspection=False, resolve_aliases=True)
    for folder in sys.argv[1:]
)
for change in griffe.find_breaking_changes(before, now):
    # griffe takes the expression that `__init__` assigns for an attribute's value.
    is_value = change.kind is griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
    if not (is_value and "instance-attribute" in change.obj.labels):
        print(change.explain())
