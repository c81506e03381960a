#!/bin/sh
# Builds the project if necessary, and then tests a node with Maelstrom or with the built-in workbench.
#
#   ./maelstrom.sh                 run the challenge on our node: 3 nodes, 100 operations/s, 20 s, partitions
#   ./maelstrom.sh explain FILE    find the smallest run in which your node fails, and explain why
#   ./maelstrom.sh test -w …       run any other test; the arguments are passed on unchanged
#   ./maelstrom.sh test --challenge 3d FILE    run the course's test for one stage, on the workbench
#
# The program that runs a test is called the engine. The script uses the first of these that is available: $MAELSTROM (the
# path of Maelstrom's launcher script), $MAELSTROM_JAR, maelstrom on the PATH, an earlier download in .maelstrom/, a new
# download if Java is installed, and finally the workbench. Set ENGINE=maelstrom or ENGINE=workbench to force one of them.
# In the default run, Maelstrom checks only the final reads, and the workbench checks every read.
#
# A download comes from Maelstrom's releases on GitHub over HTTPS, and is not checked against a hash. To use a copy that
# you have verified yourself, set MAELSTROM or MAELSTROM_JAR.
#
# For `test`, paths in the arguments are relative to this folder if the --bin file exists here, and otherwise to the
# current directory. Commands that only the workbench has, such as explain, always use the current directory.
set -eu
unset CDPATH

RELEASE=v0.2.4
URL=https://github.com/jepsen-io/maelstrom/releases/download/$RELEASE/maelstrom.tar.bz2
DOWNLOADED=.maelstrom/maelstrom/maelstrom
FAILED=.maelstrom/download-failed
KEPT=.maelstrom/node_modules
NEEDS='this needs Node.js 20.15 or newer, with npm: https://nodejs.org'

die() {
  echo "maelstrom.sh: $2" >&2
  exit "$1"
}

# Resolves the name or path of a program relative to the directory that the script was started in.
from_caller() {
  case $1 in
    /*) printf '%s\n' "$1" ;;
    */*) printf '%s\n' "$caller/$1" ;;
    *) command -v "$1" || printf '%s\n' "$caller/$1" ;;
  esac
}

# Succeeds if Maelstrom can be downloaded, and otherwise puts the reason into $why_not. After a failed download, the
# script does not try again for a day.
can_download() {
  if [ "${ENGINE:-}" != maelstrom ] && [ -n "$(find "$FAILED" -mtime -1 2>/dev/null)" ]; then
    why_not='Maelstrom could not be downloaded today; set ENGINE=maelstrom to try again'
  elif ! java -version >/dev/null 2>&1; then
    why_not='Maelstrom needs Java, which is not installed'
  elif ! command -v curl >/dev/null; then
    why_not='downloading Maelstrom needs curl, which is not installed'
  elif ! headers=$(curl -fsSIL --connect-timeout 5 --max-time 5 "$URL" 2>/dev/null); then
    why_not="Maelstrom could not be downloaded from $URL"
    { mkdir -p .maelstrom && touch "$FAILED"; } 2>/dev/null || :
  else
    return 0
  fi
  return 1
}

# Deletes a failed download, records the failure so that the next run uses the workbench, and exits.
not_usable() {
  rm -rf .maelstrom/unpacked .maelstrom/release.part
  : >"$FAILED"
  die 1 "$1; set ENGINE=workbench to run without Maelstrom"
}

# Downloads and unpacks Maelstrom. It is moved to its final path only after it has started successfully, so a later run
# never finds an incomplete copy.
download() {
  mkdir -p .maelstrom
  rm -rf .maelstrom/unpacked
  curl -fL --progress-bar --connect-timeout 5 --speed-limit 1000 --speed-time 30 -o .maelstrom/release.part "$URL" ||
    not_usable 'the download failed'
  # Take the Content-Length of the last response, if it has one. The earlier responses are redirects.
  length=$(printf '%s\n' "$headers" | tr -d '\r' |
    awk '/^HTTP/ { said = "" } tolower($1) == "content-length:" { said = $2 } END { print said }')
  [ -z "$length" ] || [ "$(wc -c <.maelstrom/release.part)" -eq "$length" ] ||
    not_usable "the download does not have the expected size of $length bytes"
  mkdir .maelstrom/unpacked
  tar -xjf .maelstrom/release.part -C .maelstrom/unpacked || not_usable 'the download cannot be unpacked'
  output=$(.maelstrom/unpacked/maelstrom/maelstrom test --help 2>&1 </dev/null) ||
    not_usable "the download does not start: $(printf '%s\n' "$output" | tail -n 1)"
  rm -rf .maelstrom/maelstrom
  mv .maelstrom/unpacked/maelstrom .maelstrom/maelstrom
  rm -rf .maelstrom/unpacked .maelstrom/release.part "$FAILED"
}

set_up() {
  command -v node >/dev/null || die 1 "$NEEDS"
  to_do=$(node src/build/set-up.mjs)
  [ -z "$to_do" ] || command -v npm >/dev/null || die 1 "$NEEDS"
  case $to_do in
    install*) if [ -e node_modules ]; then install_tools; else install_esbuild; fi ;;
  esac
  case $to_do in
    *build)
      echo 'building (npm run build)'
      npm run --silent build
      ;;
  esac
}

# A fresh clone needs only esbuild to build. That is 5 MB, instead of 90 MB for all development tools.
install_esbuild() {
  esbuild=$(node -p "'esbuild@' + require('./package-lock.json').packages['node_modules/esbuild'].version")
  echo "installing $esbuild (npm install)"
  npm install --no-save --save-prod --omit=dev --include=optional --no-audit --no-fund --loglevel=error "$esbuild" ||
    die 1 'npm install failed'
}

install_tools() {
  echo 'installing development tools (npm ci)'
  # The --include flags override settings such as NODE_ENV=production, which would leave out the build tools.
  keep_modules
  npm ci --include=dev --include=optional --no-audit --no-fund --loglevel=error || restore_modules
  trap - INT TERM HUP
  rm -rf "$KEPT"
}

# npm ci starts by deleting node_modules. Move the folder aside, so that it can be restored if npm ci fails, for example
# without a network.
keep_modules() {
  rm -rf "$KEPT"
  mkdir -p .maelstrom
  # The move fails if node_modules is a mount point. Then go on without a backup.
  mv node_modules "$KEPT" 2>/dev/null || return 0
  trap 'restore_modules' INT TERM HUP
}

restore_modules() {
  trap - INT TERM HUP
  [ -e "$KEPT" ] || die 1 'npm ci failed'
  rm -rf node_modules
  mv "$KEPT" node_modules
  die 1 'npm ci failed; node_modules has been restored'
}

# Changes to the folder that contains this script, following any chain of symbolic links.
enter_own_folder() {
  script=$0
  while
    case $script in
      /*) ;;
      *) script=./$script ;;
    esac
    [ -L "$script" ]
  do
    # Append a dot, because $(...) would strip any newlines at the end of the name.
    target=$(readlink "$script" && echo .)
    target=${target%??}
    case $target in
      /*) script=$target ;;
      *) script=${script%/*}/$target ;;
    esac
  done
  cd -P "${script%/*}/"
}

caller=$PWD
enter_own_folder
# If this script has been copied into another project, it must not install or build anything there.
grep -q '"name": "g-counter"' package.json 2>/dev/null && [ -e src/build/set-up.mjs ] || die 1 "$PWD is not a checkout of g-counter"

# The executable bits are lost if the checkout came from a ZIP file or was copied through Windows.
[ -x bin/g-counter ] || chmod +x bin/*

workbench=$PWD/bin/g-counter-workbench
own_command=
bin=
previous=
for word in "$@"; do
  case $word in
    --) break ;;
    # Only the workbench has --challenge.
    --challenge | --challenge=*) own_command=yes ;;
    --bin=*) bin=${word#--bin=} ;;
  esac
  [ "$previous" != --bin ] || bin=$word
  previous=$word
done
case ${1:-} in
  explain | simulate | compare | replay) own_command=yes ;;
esac

if [ -n "$own_command" ]; then
  # Send build messages to stderr, because the command's own output may be JSON.
  set_up >&2
  cd "$caller"
  exec "$workbench" "$@"
fi

case ${ENGINE:-} in
  '' | maelstrom | workbench) ;;
  *) die 2 "ENGINE must be maelstrom or workbench, not '$ENGINE'" ;;
esac

launcher=
if [ "${ENGINE:-}" = workbench ]; then
  why='selected by ENGINE'
elif [ -n "${MAELSTROM:-}" ]; then
  launcher=$(from_caller "$MAELSTROM")
  [ -x "$launcher" ] || die 2 "MAELSTROM=$MAELSTROM is not an executable file"
  why='selected by MAELSTROM'
elif [ -n "${MAELSTROM_JAR:-}" ]; then
  jar=$(from_caller "$MAELSTROM_JAR")
  [ -f "$jar" ] || die 2 "MAELSTROM_JAR=$MAELSTROM_JAR is not a file"
  launcher=java
  why='selected by MAELSTROM_JAR'
elif launcher=$(command -v maelstrom); then
  why='it is on the PATH'
elif [ -x "$DOWNLOADED" ]; then
  launcher=$DOWNLOADED
  why='it has been downloaded before'
elif can_download; then
  launcher=$DOWNLOADED
  why="release $RELEASE is being downloaded"
elif [ "${ENGINE:-}" = maelstrom ]; then
  die 1 "Maelstrom is not available: $why_not. Set MAELSTROM to its launcher script, or MAELSTROM_JAR to its jar file."
else
  why=$why_not
fi

if [ -n "$launcher" ]; then
  echo "engine: Maelstrom ($why)"
else
  echo "engine: the built-in workbench ($why)"
fi
[ "$launcher" != "$DOWNLOADED" ] || [ -x "$DOWNLOADED" ] || download
set_up

if [ $# -eq 0 ]; then
  set -- test -w g-counter --bin bin/g-counter --node-count 3 --rate 100 --time-limit 20 --nemesis partition
  # Only the workbench has --check.
  [ -n "$launcher" ] || set -- "$@" --check strict
fi
[ "$launcher" != "$DOWNLOADED" ] || launcher=$PWD/$DOWNLOADED
[ "${1:-}" != test ] || [ -e "$bin" ] || cd "$caller"
case $launcher in
  '') exec "$workbench" "$@" ;;
  java) exec java -Djava.awt.headless=true -jar "$jar" "$@" ;;
  *) exec "$launcher" "$@" ;;
esac
