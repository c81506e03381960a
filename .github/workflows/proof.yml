# Runs the usual solution on the real Maelstrom until it fails, and ours as often. No release waits for it.
name: Proof
on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  maelstrom:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 24
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 21
      - run: sudo apt-get update && sudo apt-get install -y graphviz gnuplot
      - name: Download Maelstrom
        run: ./maelstrom.sh test --help
        env:
          ENGINE: maelstrom
      - name: The usual solution is that of docs/how-it-works.md
        run: |
          # shellcheck disable=SC2016 # The backticks are Markdown.
          sed -n '/^```python my-node$/,/^```$/p' docs/how-it-works.md | sed '1d;$d' > my-node
          chmod +x my-node
      - name: The usual solution fails, and ours does not
        run: |
          # Fails if the run is invalid. Any other failure ends the job.
          passes() {
            status=0
            ./maelstrom.sh test -w g-counter --bin "$1" --node-count 3 --rate 100 --time-limit 20 --nemesis partition \
              > maelstrom.log 2>&1 || status=$?
            [ $status -le 1 ] || { cat maelstrom.log; exit $status; }
            return $status
          }
          runs=1
          while passes my-node; do
            [ $runs -lt 20 ] || { echo 'The usual solution has passed 20 runs.'; exit 1; }
            runs=$((runs + 1))
          done
          echo "The usual solution fails in run $runs." | tee -a "$GITHUB_STEP_SUMMARY"
          for _ in $(seq $runs); do passes bin/g-counter; done
          echo "Ours passes $runs of $runs." | tee -a "$GITHUB_STEP_SUMMARY"
        env:
          ENGINE: maelstrom
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: store
          path: store/
