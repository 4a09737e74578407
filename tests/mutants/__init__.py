"""Every promise has a planted bug, and a named test that must notice it: `nox -s mutants`."""
