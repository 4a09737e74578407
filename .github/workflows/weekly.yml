# Each Monday the full gate runs, on the newest versions of all packages. If it passes, `nox -s lock` is safe to run and commit.
# In a public repository, GitHub disables a workflow that has a schedule after 60 days without activity, for all of its events.
# The schedule has its own file so that pushes and pull requests are still tested then.
name: Weekly
on:
  schedule:
    - cron: "17 4 * * 1"
permissions:
  contents: read
jobs:
  tests:
    uses: ./.github/workflows/tests.yml
