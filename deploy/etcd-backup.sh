#!/bin/sh
# Backs up and restores the store of compose.etcd.yaml, as docs/etcd.md#back-up-and-restore-under-compose describes.
# Run it with --help for its commands. It does not delete old backups.
#
# Lists of services and containers are unquoted on purpose (SC2086), and the scripts for containers are in single
# quotes, so that the container's shell expands their variables (SC2016).
# shellcheck disable=SC2016,SC2086
set -eu
umask 077

usage() {
  cat <<END
Usage: $program [options] COMMAND

Commands, which write their files to the current folder:
  save              saves a snapshot, and prints the name of its file
  export            stops the proxy, and writes $export_file
  restore SNAPSHOT  replaces the data, and leaves all containers stopped
  merge EXPORT      merges an export, gives $export_file a dated name,
                    and then starts all containers
  start             starts all containers, unless $export_file exists
  convert EXPORT    turns an export into a snapshot, and prints its name
  prune             deletes the old data that restores have kept

Options:
  --file FILE          the Compose file (default: compose.etcd.yaml beside
                       this script)
  --project-name NAME  the Compose project (default: $default_project)
  --without-quorum     lets save use a surviving member, whose state may lag
END
}

program=${0##*/}
default_project=g-counter-etcd
# An increment between a restore and the merge of the export would be lost, because a merge keeps the larger of two
# totals. So the export has this name until it is merged, and the script never starts the proxy while that name exists.
export_file=counters-later.json
merged_prefix=counters-merged-
# etcd's own image has no shell, so the script uses the servers' image to work on the files in the volumes.
server_image=g-counter
# How often the script asks a starting server whether it is healthy, with a pause of a second after each attempt.
health_attempts=120

# cron's PATH lacks the folders in which Docker Desktop, Homebrew and snap install Docker.
PATH=$PATH:/usr/local/bin:/opt/homebrew/bin:/snap/bin:${HOME:-}/.docker/bin

# ---- Messages, failures and signals

# A signal can arrive while stderr is redirected to the log, so messages use a copy of stderr.
exec 4>&2

say() {
  printf '%s\n' "$@" >&4
}

# Prints each argument on a line of its own, and exits.
fail() {
  problem=$1
  shift
  say "$program: $problem" "$@"
  exit 1
}

time_of() {
  date -r "$1" '+%Y-%m-%d %H:%M %Z'
}

# Prints what the operator can do with an export that is not merged, because only the operator knows which is right.
choices_for_export() {
  cat <<END
The file was written at $(time_of "$export_file"). $1, do one of these:
  - Merge it with "merge $export_file", which also starts the proxy.
  - Rename it if it is left from an earlier, finished restore, or if it has
    a mistake that a restore undoes.
END
}

# Runs a command, and only shows its output if it fails, because cron mails whatever a job prints.
quietly() {
  # In a trap, bash gives a `return` without a number the status from before the trap.
  "$@" > "$scratch/log" 2>&1 && return 0
  tail -n 20 "$scratch/log" >&4
  return 1
}

# The functions below record in these variables what clean_up has to do.
signal=        # The signal that has interrupted the script.
unfinished=    # The file that the script is writing.
prepared=      # The folder in each volume that holds new data which is not in use yet.
stopped=       # The containers that have to run again if the script fails.
stopped_proxy= # The proxy's container, which also has to run again, unless there is an export.
spare_project= # The temporary project of `convert`.
advice=        # What the operator has to know if the script fails now.

start_what_was_stopped() {
  if [ -e "$export_file" ]; then
    next_step="The proxy stays stopped while $export_file exists.
You can go on with \"restore\".
$(choices_for_export 'To give up')
After renaming it, run \"start\"."
    advice=${advice:+$advice$newline}$next_step
    set -- $stopped
  else
    next_step='Run "start".'
    set -- $stopped $stopped_proxy
  fi
  [ $# != 0 ] || return 0
  # Docker goes on with a stop whose client was interrupted, and ignores a start until that stop is complete.
  if ! quietly docker stop "$@" || ! quietly docker start "$@"; then
    advice="No count has changed, but some containers are stopped.$newline$next_step"
  fi
}

clean_up() {
  status=$?
  set +e
  trap '' HUP INT PIPE TERM
  if [ -n "$signal" ]; then
    say "$program: interrupted"
    # Docker may still be creating a container for a client that the signal has ended. That container would never
    # start, but it would keep the operator from removing the volumes.
    sleep 2
  fi
  for container in $(docker ps --all --quiet --filter "label=$label"); do
    docker rm --force --volumes "$container" > /dev/null 2>&1
  done
  [ "$status" = 0 ] || [ -z "$stopped$stopped_proxy" ] || start_what_was_stopped
  [ -z "$prepared" ] || quietly in_volumes 'rm -rf ./*/"$1"' "$prepared" < /dev/null
  [ -z "$spare_project" ] || quietly compose down --volumes
  rm -rf "$scratch" ${unfinished:+"$unfinished"}
  [ "$status" = 0 ] || [ -z "$advice" ] || say "$advice"
  # A shell that has called this script only stops at Ctrl-C if the script dies of the signal.
  if [ -n "$signal" ]; then
    trap - "$signal"
    kill -s "$signal" $$
  fi
  exit "$status"
}

# `docker run` passes Ctrl-C on to process 1 of its container, which may ignore it and succeed. A shell without a trap
# can then go on as if nothing had happened. With these traps, the script ends as soon as the current step has ended.
handle_signals() {
  trap clean_up EXIT
  trap 'signal=HUP; exit 1' HUP
  trap 'signal=INT; exit 1' INT
  trap 'signal=PIPE; exit 1' PIPE
  trap 'signal=TERM; exit 1' TERM
}

# ---- Containers

compose() {
  if [ "$has_plugin" = yes ]; then
    docker compose --project-name "$project" --file "$compose_file" "$@"
  else
    docker-compose --project-name "$project" --file "$compose_file" "$@"
  fi
}

# Prints the id of the container of the service $1, or nothing if it does not run. With --all, it may be stopped.
container_of() {
  docker ps --quiet --filter "label=com.docker.compose.project=$project" \
    --filter "label=com.docker.compose.service=$1" --filter label=com.docker.compose.oneoff=False ${2:+"$2"}
}

# Stops the given services at the same time. If the script fails, clean_up starts those that were running.
stop_services() {
  running=
  for service in "$@"; do
    running="$running $(container_of "$service")"
  done
  set -- $running
  [ $# != 0 ] || return 0
  stopped="$* $stopped"
  quietly docker stop "$@" || fail "could not stop the containers"
}

stop_proxy() {
  stopped_proxy=$(container_of proxy)
  [ -z "$stopped_proxy" ] || quietly docker stop $stopped_proxy || fail "could not stop the proxy"
}

# Runs a temporary container. The label lets clean_up remove it. Docker must not log its output, which can be a snapshot.
run_container() {
  docker run --label "$label" --log-driver none "$@"
}

# Creates the members' containers if they are missing, and sets `mounts` to the options that mount all their volumes.
find_volumes() {
  missing=
  for member in $members; do
    container=$(container_of "$member" --all)
    [ -n "$container" ] || missing="$missing $member"
  done
  # Existing members are left out, because at Ctrl-C the older Compose stops every service that this command names.
  [ -z "$missing" ] || quietly compose up --no-start $missing || fail "could not create the containers of etcd"
  mounts=
  for member in $members; do
    container=$(container_of "$member" --all)
    volume=$(docker inspect "$container" \
      --format '{{range .Mounts}}{{if eq .Destination "/etcd-data"}}{{or .Name .Source}}{{end}}{{end}}')
    [ -n "$volume" ] || fail "$member has no volume at /etcd-data: check $compose_file"
    mounts="$mounts--volume=$volume:/volumes/$member$newline"
  done
}

# Runs a temporary container that has each member's volume at /volumes/MEMBER.
run_with_volumes() {
  # The path of a folder that is used as a volume can contain spaces, so the list is only split at line feeds.
  IFS=$newline
  set -- $mounts "$@"
  unset IFS
  run_container --rm "$@"
}

# Runs the shell script $1 in /volumes, with the other arguments as its own.
in_volumes() {
  script=$1
  shift
  run_with_volumes --interactive --user 0 --workdir /volumes --network none --entrypoint sh "$server_image" \
    -ec "umask 077; $script" sh "$@"
}

# ---- Snapshots

# Reads any key from the member in the container $1, and prints the member's revision. A linearizable read ($2 is l)
# needs a quorum, and proves that the member has every acknowledged increment. A serializable read ($2 is s) does not.
# Unlike `etcdctl endpoint health`, a read also works during an alarm such as NOSPACE.
revision_of() {
  docker exec "$1" etcdctl get any --consistency "$2" --write-out fields 2> /dev/null |
    sed -n 's/^"Revision" : //p'
}

# Sets `source` to the container of a member that has every acknowledged increment. Fails if there is no quorum.
find_member_with_quorum() {
  for member in $members; do
    source=$(container_of "$member")
    [ -n "$source" ] || continue
    revision=$(revision_of "$source" l)
    [ -z "$revision" ] || return 0
  done
  return 1
}

# Sets `source` to the container of the member with the latest state, and `survivor` to that member's name. Fails if no
# member answers.
find_survivor() {
  latest=0
  for member in $members; do
    container=$(container_of "$member")
    [ -n "$container" ] || continue
    revision=$(revision_of "$container" s)
    if [ "${revision:-0}" -gt "$latest" ]; then
      latest=$revision
      source=$container
      survivor=$member
    fi
  done
  [ "$latest" != 0 ]
}

# This program prints what its input is. A snapshot ends with the SHA-256 hash of the rest of the file, which the
# program prints too.
classify_snapshot='
  const { createHash } = require("node:crypto");
  const HASH_BYTES = 32;

  async function classify(input) {
    const hash = createHash("sha256");
    let start;
    let end = Buffer.alloc(0);
    for await (const chunk of input) {
      start ??= chunk.toString("utf8", 0, 16);
      const bytes = Buffer.concat([end, chunk]);
      hash.update(bytes.subarray(0, -HASH_BYTES));
      end = bytes.subarray(-HASH_BYTES);
    }
    if (/^\s*(\{|key,value)/.test(start ?? "")) return "export";
    const digest = hash.digest("hex");
    return digest === end.toString("hex") ? `snapshot ${digest}` : "damaged";
  }

  classify(process.stdin).then(console.log);
'

# Runs the JavaScript program $1 in a temporary container, with this function's input.
run_node() {
  run_container --rm --interactive --network none --entrypoint node "$server_image" -e "$1"
}

# Some versions of Docker cut a container's output short and still exit with 0, so the script checks each file that it
# has received. A check only passes if it prints its verdict, so it fails if its own output is cut off too.
report_incomplete_output() {
  say "The $1 that Docker has delivered is incomplete. Try again. If this" \
    'happens again, check that this folder has free space, and update Docker.'
}

# Creates `unfinished` in the current folder. Only a complete file gets the name of a backup.
begin_file() {
  unfinished=$(mktemp unfinished.XXXXXX 2> /dev/null)
}

# Gives `unfinished` the name $1. On Linux, the first sync keeps a power failure from leaving a file with only part of
# its data, and the second keeps it from undoing the new name. On macOS, sync only starts the writes.
finish_file() {
  sync "$unfinished" && mv "$unfinished" "$1" && sync .
}

# Saves a snapshot of `source` through `unfinished`, and sets `snapshot` to its name, which ends in $1. The random part
# of the name keeps two snapshots of the same second from replacing each other. etcdctl cannot write to stdout, so it
# writes to a temporary volume, which clean_up removes.
save_snapshot() {
  snapshot=etcd-$(date -u +%Y%m%dT%H%M%SZ)-${unfinished#*.}$1
  etcd_image=$(docker inspect --format '{{.Image}}' "$source") &&
    quietly run_container --name "$label" --network "container:$source" --volume /snapshot --user 0 \
      --entrypoint etcdctl "$etcd_image" snapshot save /snapshot/db &&
    run_container --rm --volumes-from "$label" --user 0 --network none --entrypoint cat "$server_image" \
      /snapshot/db > "$unfinished" &&
    verdict=$(run_node "$classify_snapshot" < "$unfinished") || return 1
  if [ "${verdict%% *}" != snapshot ]; then
    report_incomplete_output snapshot
    return 1
  fi
  finish_file "$snapshot" || return 1
  [ -z "$survivor" ] || say "etcd has no quorum. The snapshot of $survivor may lack the latest increments."
}

save() {
  begin_file || fail "cannot write to $PWD: run this in the folder for your backups"
  if ! find_member_with_quorum; then
    find_survivor || fail "no member of etcd answers in the project $project: start a majority of them"
    [ "$without_quorum" = yes ] ||
      fail "etcd has no quorum: add --without-quorum to save a survivor's state, which may lag"
  fi
  save_snapshot .db || fail "could not save a snapshot"
  echo "$snapshot"
}

# ---- Restoring

# Opens the file $1 as descriptor 3. The script reads it only once, so it can be a pipe.
open_input() {
  if [ ! -r "$1" ] || [ -d "$1" ]; then
    fail "$1: cannot read this file: check its name and its permissions"
  fi
  exec 3< "$1"
}

# Checks the snapshot, and builds each member's new data from it, in the folder `prepared` beside the old data.
prepare_data() {
  prepared=restore-$(date -u +%Y%m%dT%H%M%SZ)-$run_id
  copy=/volumes/${members%%"$newline"*}/$prepared/db
  # etcd keeps its data in a folder named `member`, and refuses to start if that is a file. So if the restore fails on
  # a new machine, these files keep etcd from starting without the counts.
  #
  # A restore that is repeated by mistake, as from the shell's history, would discard what has been counted since. So a
  # finished restore leaves its `record`, which has the snapshot's hash and name, in a file named `finished`.
  record=$(in_volumes '
    for member in *; do
      [ -e "$member/member" ] || touch "$member/member"
      mkdir "$member/$1"
    done
    cat > "$2"
    record="$(node -e "$3" < "$2") $4"
    if grep -qsxF "$record" ./*/restore-*/finished; then echo repeated; else echo "$record"; fi' \
    "$prepared" "$copy" "$classify_snapshot" "${1##*/}" <&3) || fail "could not copy $1 to the volumes"
  case $record in
    snapshot*) ;;
    repeated) fail "$1 has already been restored: if you have just done that, go on with \"merge\" or \"start\". To restore it again, rename it" ;;
    export*) fail "$1 is an export: if it is JSON, make a snapshot of it with \"convert\"" ;;
    *) fail "$1 is cut off, damaged or not a snapshot" 'If it is compressed, unpack it. Otherwise, use another copy.' ;;
  esac

  container=$(container_of "${members%%"$newline"*}" --all)
  etcd_image=$(docker inspect --format '{{.Image}}' "$container")
  # etcd 3.4 has no etcdutl, and the etcdctl of 3.6 cannot restore.
  version=$(run_container --rm --network none --entrypoint etcdctl "$etcd_image" version)
  case $version in
    'etcdctl version: 3.4.'*) tool=etcdctl ;;
    *) tool=etcdutl ;;
  esac
  cluster=
  for member in $members; do
    cluster=${cluster:+$cluster,}$member=http://$member:2380
  done
  for member in $members; do
    # The tool can look up the member's name, which only resolves because it is the container's host name.
    quietly run_with_volumes --hostname "$member" --user 0 --entrypoint "$tool" "$etcd_image" \
      snapshot restore "$copy" --data-dir "/volumes/$member/$prepared/new" --name "$member" \
      --initial-cluster "$cluster" --initial-advertise-peer-urls "http://$member:2380" ||
      fail "could not prepare the data of $member"
  done
}

# Saves the present state, so that one more restore undoes this one. A broken store is the usual reason for a restore,
# so a failure only causes a warning.
save_present_state() {
  # The operator may have stopped etcd before the restore.
  with_data=$(in_volumes 'for member in *; do [ ! -d "$member/member/wal" ] || echo "$member"; done' < /dev/null)
  for member in $with_data; do
    container=$(container_of "$member" --all)
    docker start "$container" > /dev/null 2>&1 || true
  done
  if ! begin_file; then
    say "Cannot write to $PWD, so the restore goes on without a snapshot for undoing it."
  elif { find_member_with_quorum || find_survivor; } && save_snapshot -undo.db; then
    echo "To undo this restore, restore $snapshot"
  else
    say "The present state could not be saved. The restore goes on without that."
  fi
}

# Every member loses its old data before any member gets the new data, so members never start with different data, even
# if the power fails. In between, the file `member` keeps etcd from starting empty.
replace_data() {
  # From here on, clean_up must neither start the containers nor delete the folder, which receives the old data.
  advice='The restore may be incomplete, and all containers are stopped. Repeat it.'
  folder=$prepared
  stopped='' stopped_proxy='' prepared=''
  quietly in_volumes '
    for member in *; do
      mv "$member/member" "$member/$1/old"
      touch "$member/member"
    done
    sync
    for member in *; do
      rm "$member/member"
      mv "$member/$1/new/member" "$member/member"
    done
    sync
    rm "$2"
    for member in *; do
      echo "$3" > "$member/$1/finished"
    done' "$folder" "$copy" "$record" < /dev/null || fail "could not replace the data"
}

restore() {
  open_input "$1"
  find_volumes
  prepare_data "$1"
  advice='This attempt has restored nothing, and has changed no count.'
  echo 'The snapshot is complete. Stopping the servers.'
  # The servers stop before the present state is saved, so that the snapshot has every acknowledged increment.
  stop_proxy
  # shellcheck disable=SC2046 # The output is a list.
  stop_services $(echo "$services" | grep -v -x -F "$members")
  save_present_state
  # If the members stopped at the same time, the leader would wait several seconds for a successor.
  for member in $members; do
    stop_services "$member"
  done
  replace_data
  echo 'The snapshot is restored, and all containers are stopped.'
  echo 'Run "merge" if you have a newer export, or else "start".'
}

prune() {
  # After a restore that has failed, the kept data can be the only copy of the counts.
  find_member_with_quorum || fail "etcd has no quorum, so you may still need the old data: start it first"
  find_volumes
  quietly in_volumes 'rm -rf ./*/restore-*' < /dev/null || fail "could not delete the old data"
  echo 'The old data of earlier restores is deleted.'
}

# ---- Exports

# Fails if the current folder has an export that is not merged. $1 is the last line of the message.
refuse_unmerged_export() {
  [ ! -e "$export_file" ] ||
    fail "$export_file exists, and may have counts that etcd lacks" "$(choices_for_export 'To go on')" "$1"
}

# Fails unless the image has the command `merge`. The running containers do not matter, because Compose creates the
# server again from the image before a merge. The command refuses empty input with status 1, whereas an image from before
# 7.0.0 refuses the command line with status 2. `merge --help` is no test, because it succeeds in old images too.
require_merge_command() {
  probe_status=0
  run_container --rm --network none --entrypoint node "$server_image" \
    bin/g-counter-server merge --from - --url http://127.0.0.1:8080 < /dev/null > "$scratch/log" 2>&1 || probe_status=$?
  case $probe_status in
    1) ;;
    2) fail "the image $server_image is too old to merge an export" \
      'Build it from the clone that has this script, as docs/etcd.md#in-containers' \
      'describes. To stay on the old version, use the script of that version.' ;;
    *) fail "could not run the image $server_image" "$(cat "$scratch/log")" ;;
  esac
}

# Only a syntax error shows that the file is incomplete. Any other error, such as a lack of memory, ends the script.
is_complete_export() {
  verdict=$(run_node '
    try {
      // TextDecoder removes a byte order mark.
      JSON.parse(new TextDecoder().decode(require("node:fs").readFileSync(0)));
      console.log("complete");
    } catch (error) {
      if (!(error instanceof SyntaxError)) {
        console.error(String(error));
        process.exitCode = 1;
      }
    }' < "$1") || fail "could not check the export: fix the error above, and try again"
  [ "$verdict" = complete ]
}

export_counts() {
  # Whatever can fail at once is checked while the proxy still runs.
  refuse_unmerged_export 'Afterwards, export again, because that file may lack the latest counts.'
  begin_file || fail "cannot write to $PWD: run this in another folder"
  find_member_with_quorum || fail "etcd has no quorum, which an export needs: start it, or try \"save --without-quorum\" instead"
  server=
  for service in $servers; do
    server=${server:-$(container_of "$service")}
  done
  [ -n "$server" ] || fail "no server is running, which an export needs: use \"save\""

  # An increment after the export would be lost in the restore.
  stop_proxy
  # A running server has the version that wrote the store, even if the image has been built again since.
  docker exec "$server" sh -c 'exec node bin/g-counter-server export --store "$STORE"' > "$unfinished" ||
    fail "could not export the counts"
  if ! is_complete_export "$unfinished"; then
    report_incomplete_output export
    fail "could not export the counts"
  fi
  finish_file "$export_file" || fail "could not write $export_file"
  echo "The counts are in $export_file. The proxy stays stopped."
}

# Copies the export $1 to the scratch folder, and fails unless it is complete.
read_export() {
  open_input "$1"
  cat <&3 > "$scratch/export"
  is_complete_export "$scratch/export" || fail "$1 is cut off or not a JSON export in UTF-8: use another file"
}

# Waits until the server $1 is healthy. Sets `server` to its container, and `counter_count` to the number of counters
# that it reports. The older Compose has no --wait.
wait_for_server() {
  server=$(container_of "$1" --all)
  attempt=1
  until docker exec "$server" node bin/g-counter-server health > "$scratch/log" 2>&1; do
    # A snapshot that was saved during the alarm NOSPACE has that alarm too, and waiting does not end it.
    if grep -q '"status":"etcd-full"' "$scratch/log"; then
      fail "etcd is full: free space, as docs/etcd.md#when-something-fails describes"
    fi
    if [ "$attempt" = "$health_attempts" ]; then
      cat "$scratch/log" >&4
      fail "$1 is not healthy: see \"docker logs $server\", and the logs of etcd"
    fi
    attempt=$((attempt + 1))
    sleep 1
  done
  counter_count=$(sed -n 's/.*"counters":\([0-9]*\).*/\1/p' "$scratch/log")
}

# Starts etcd and one server, but not the proxy, and merges the export that read_export has copied.
merge_export() {
  first_server=${servers%%"$newline"*}
  say "Starting etcd and $first_server of the project $project."
  quietly compose up --detach "$first_server" || fail "could not start $first_server"
  wait_for_server "$first_server"
  # The command finds the token through the container's variables, and reports its progress and its errors on stderr.
  docker exec --interactive "$server" node bin/g-counter-server merge --from - --url http://127.0.0.1:8080 \
    < "$scratch/export" > /dev/null || fail "could not merge the export"
}

start() {
  refuse_unmerged_export 'After renaming it, run "start" again.'
  echo 'Starting all containers.'
  quietly compose up --detach || fail "could not start the containers"
  for service in $servers; do
    wait_for_server "$service"
  done
  # A snapshot from before a change of the prefix in STORE gives healthy servers without its counters.
  echo "All containers are running. Number of counters: $counter_count"
  echo 'Read a counter that you know.'
}

# Fails if $1 is missing because a merge has renamed it. The script does not merge the dated file unasked, because that
# file can have a mistake which a restore has undone since.
refuse_repeated_merge() {
  [ "${1##*/}" = "$export_file" ] && [ ! -e "$1" ] || return 0
  # The shell sorts the names, so the last one belongs to the latest merge.
  for merged in "${1%"$export_file"}$merged_prefix"*.json; do :; done
  [ ! -e "$merged" ] || fail "$export_file is missing. The latest merged export is" \
    "  $merged" \
    "That export was written at $(time_of "$merged")." \
    '  - If you have exported since then, run this in the folder of that export.' \
    '  - Otherwise, if you have restored a snapshot since, merge the file above,' \
    '    unless it has a mistake that the restore undoes.' \
    '  - If neither applies, run "start" if containers are stopped.'
}

# shellcheck disable=SC3013 # Every sh in use has -ef, which also recognizes a file by another path or through a link.
merge() {
  [ "$1" -ef "$export_file" ] ||
    refuse_unmerged_export 'Afterwards, repeat this command if you still need the other file.'
  refuse_repeated_merge "$1"
  read_export "$1"
  advice='Repeat the merge before any client counts.'
  merge_export
  advice=
  echo 'The export is merged.'
  if [ "$1" -ef "$export_file" ]; then
    merged=$merged_prefix$(date -u +%Y%m%dT%H%M%SZ)-$run_id.json
    mv "$export_file" "$merged" || fail "$export_file is merged, but could not be renamed" \
      'Rename it yourself and run "start", or run "start" in another folder.'
    echo "Its name is now $merged"
    echo 'If you go on to restore another snapshot, merge that file or a newer export,'
    echo 'unless it has a mistake that the restore undoes.'
  fi
  advice='The export is merged, so you only have to run "start".'
  start
}

convert() {
  read_export "$1"
  begin_file || fail "cannot write to $PWD: run this in the folder for your backups"
  # The random name keeps the remains of an earlier run from adding their counts.
  project=$project-spare-$run_id
  # Compose starts the names of volumes and networks with the project's name, unless the file gives them another name.
  # With such a name, or with a volume that is bound to a folder, the temporary project would count in the real store.
  configuration=$(compose config)
  if echo "$configuration" | grep -E ' (name|device): ' | grep -q -v "$project"; then
    fail "$compose_file gives a volume or a network a name or a device of its own: give --file a copy without it, in the same folder"
  fi
  spare_project=$project
  find_volumes
  case $mounts in
    *--volume=/*) fail "$compose_file keeps etcd's data in folders: give --file a copy with volumes, in the same folder" ;;
  esac
  merge_export
  if ! find_member_with_quorum || ! save_snapshot .db; then
    fail "could not save a snapshot"
  fi
  echo "$snapshot"
}

# ---- Settings

# Succeeds if the project has a container or a volume of any member. After `docker compose down`, only volumes are left.
has_etcd() {
  for member in $members; do
    [ -z "$(container_of "$member" --all)" ] || return 0
    # A volume can have a name of its own, and one that has been copied from another machine lacks Compose's labels.
    [ -z "$(docker volume ls --quiet --filter "label=com.docker.compose.project=$project" \
      --filter "label=com.docker.compose.volume=$member")" ] || return 0
    ! docker volume inspect "${project}_$member" > /dev/null 2>&1 || return 0
  done
  return 1
}

# Prints the projects that have a container of the service $1.
projects_with() {
  docker ps --all --filter "label=com.docker.compose.service=$1" --format '{{.Label "com.docker.compose.project"}}'
}

# A stack that was started without a name runs as the project `deploy`. If the script created the default project beside
# it, every later `save` would store the counts of the wrong stack.
refuse_second_stack() {
  ! has_etcd || return 0
  with_etcd=$(projects_with etcd-1)
  with_server=$(projects_with server-1)
  # A `convert` that is running, or has been killed, has a temporary project.
  others=$(echo "$with_etcd" | grep -x -F "$with_server" | grep -v -E -e '-spare-[a-z0-9]{8}$' | sort -u)
  [ -z "$others" ] || fail "the default project has no etcd, but another project has" \
    'To use the stack that exists, add its option, also in your crontab:' \
    "$(printf '  --project-name %s\n' $others)" \
    'Only to create a second stack, with counts of its own, add:' \
    "  --project-name $project"
}

# Prints the folder of this script, after following symbolic links. Older versions of macOS lack `readlink -f`.
own_folder() (
  path=$0
  while CDPATH='' cd -P -- "$(dirname -- "$path")" && [ -L "${path##*/}" ]; do
    path=$(readlink "./${path##*/}")
  done
  pwd -P
)

newline='
'
compose_file=$(own_folder)/compose.etcd.yaml
project=$default_project
is_project_named=no
without_quorum=no
survivor=
command=
file=
while [ $# != 0 ]; do
  case $1 in
    -h | --help)
      usage
      exit
      ;;
    --file=* | --project-name=*)
      option=$1
      shift
      set -- "${option%%=*}" "${option#*=}" "$@"
      continue
      ;;
    --file | --project-name)
      [ -n "${2:-}" ] || fail "$1 needs a value"
      if [ "$1" = --file ]; then compose_file=$2; else project=$2 is_project_named=yes; fi
      shift
      ;;
    --without-quorum) without_quorum=yes ;;
    -*) fail "unknown option $1: see --help" ;;
    *)
      [ -z "$file" ] || fail "too many arguments: see --help"
      if [ -z "$command" ]; then command=$1; else file=$1; fi
      ;;
  esac
  shift
done
case $command in
  restore | merge | convert) [ -n "$file" ] || fail "$command needs the name of a file" ;;
  save | export | start | prune) [ -z "$file" ] || fail "$command takes no file: see --help" ;;
  '') fail "a command is missing: see --help" ;;
  *) fail "unknown command $command: see --help" ;;
esac
[ "$without_quorum" = no ] || [ "$command" = save ] || fail "only save takes --without-quorum"
[ -f "$compose_file" ] || fail "$compose_file does not exist: name the Compose file with --file"

command -v docker > /dev/null || fail "docker is not on the PATH: add its folder, also in your crontab"
docker version > /dev/null 2>&1 || fail "Docker does not answer: start it, or run this as a user who may use it"
docker image inspect "$server_image" > /dev/null 2>&1 ||
  fail "the image $server_image is missing: build it, as docs/etcd.md#in-containers describes"
if docker compose version > /dev/null 2>&1; then
  has_plugin=yes
else
  has_plugin=no
  command -v docker-compose > /dev/null || fail "Compose is missing: install Docker's Compose plugin"
fi

scratch=$(mktemp -d "${TMPDIR:-/tmp}/etcd-backup.XXXXXXXX")
# Compose only allows lowercase letters in the name of a project.
run_id=$(echo "${scratch##*.}" | tr '[:upper:]' '[:lower:]')
label=$project-helper-$run_id
handle_signals

quietly compose config --services || fail "Compose refuses $compose_file or the project name $project"
# Any warnings of Compose are in the log too, but they contain spaces.
services=$(grep -v ' ' "$scratch/log" | sort)
if ! members=$(echo "$services" | grep -E '^etcd-[0-9]+$') ||
  ! servers=$(echo "$services" | grep -E '^server-[0-9]+$'); then
  fail "$compose_file lacks the services of compose.etcd.yaml: check --file"
fi

[ "$is_project_named" = yes ] || [ "$command" = convert ] || refuse_second_stack

# After `export`, the proxy stays stopped until a merge. The other commands work with any image, so that nothing keeps
# an operator from restoring a snapshot in an emergency.
case $command in
  export | merge | convert) require_merge_command ;;
esac

case $command in
  save) save ;;
  export) export_counts ;;
  restore) restore "$file" ;;
  merge) merge "$file" ;;
  start) start ;;
  convert) convert "$file" ;;
  prune) prune ;;
esac
