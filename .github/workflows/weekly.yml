# Runs all checks once a week, and when the owner starts it by hand before a release. The called workflow sees the event
# `schedule` or `workflow_dispatch`, and so uses all seeds and rounds.
#
# In a public repository, GitHub disables a workflow with a schedule after 60 days without activity, for all of its
# events. The schedule has this file to itself, so that pushes and pull requests are still checked then.
name: Weekly
on:
  schedule:
    - cron: '17 3 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml
