"""Runs one of the campaigns. See README.md."""

import sys

import blind
import damage
import failpoints
import incidents
import outages
import rollbacks
import settings
import statements
from harness.campaign import main

if __name__ == "__main__":
    campaigns = [outages, statements, failpoints, incidents, damage, rollbacks]
    sys.exit(main([*campaigns, settings, blind]))
