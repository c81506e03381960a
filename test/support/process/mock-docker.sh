#!/bin/sh
# Stands in for `docker` in the tests of deploy/etcd-backup.sh. mock-docker.ts describes its state in the folder $MOCK.
set -eu
cd "$MOCK"
call=" $* "
command=$1
shift

# Prints the value of the call's filter for Compose's label $1, or a pattern that matches anything.
label() {
  case $call in
    *" label=com.docker.compose.$1="*)
      value=${call#*" label=com.docker.compose.$1="}
      echo "${value%% *}"
      ;;
    *) echo '*' ;;
  esac
}

# Prints the file $1 as a container's output. Like a faulty Docker, this succeeds even if it cuts the output short.
output() {
  head -c "${OUTPUT_BYTES:-1000000}" "$1"
}

set_state() {
  echo "$1" > "containers/$2"
  echo "$1 $2" >> changes
}

# shellcheck disable=SC2254 # The moment is a pattern.
case $call in *${MOMENT:-never}*) eval "$EVENT" ;; esac

case $command in
  version | image | rm) ;;
  compose)
    [ "$1" != version ] || exit 0
    project=$2
    shift 4
    services='etcd-1 etcd-2 etcd-3 server-1 server-2 proxy'
    case $* in
      config*) echo "$services" | tr ' ' '\n' ;;
      'up --no-start'*) shift 2 && for service in "$@"; do set_state stopped "$project.$service"; done ;;
      'up --detach') for service in $services; do set_state running "$project.$service"; done ;;
      'up --detach server-1') for service in etcd-1 etcd-2 etcd-3 server-1; do set_state running "$project.$service"; done ;;
      down*) rm containers/"$project".* ;;
      *) exit 125 ;;
    esac
    ;;
  ps)
    case $call in *-helper-*) exit ;; esac
    # shellcheck disable=SC2231 # The labels are patterns.
    for file in containers/$(label project).$(label service); do
      [ -e "$file" ] || continue
      case $call$(cat "$file") in *' --all '* | *running) ;; *) continue ;; esac
      id=${file#*/}
      case $call in *' --format '*) echo "${id%.*}" ;; *) echo "$id" ;; esac
    done
    ;;
  volume)
    case $1 in
      inspect) grep -q "^$2 " volume-list ;;
      ls)
        while read -r name labels; do
          # shellcheck disable=SC2254 # The labels are patterns.
          case $labels in $(label project).$(label volume)) echo "$name" ;; esac
        done < volume-list
        ;;
    esac
    ;;
  inspect) echo name ;;
  stop) for id in "$@"; do set_state stopped "$id"; done ;;
  start) for id in "$@"; do set_state running "$id"; done ;;
  exec)
    case $call in
      *'etcdctl get'*) echo '"Revision" : 7' ;;
      *'g-counter-server health'*) echo '{"status":"ok","node_id":"node-1","counters":20000,"once_days":30}' ;;
      *'export --store'*) output export ;;
      *'g-counter-server merge --from -'*)
        echo 'merge: 1000 of 20000 counters' >&2
        echo "merged $(cat)" >> changes
        echo 'merged 20000 counters'
        ;;
    esac
    ;;
  run)
    while [ "$1" != --entrypoint ]; do shift; done
    program=$2
    shift 3
    case $program in
      cat) output snapshot ;;
      node)
        [ "$1" = bin/g-counter-server ] || exec node "$@"
        shift
        exec node "$IMAGE_SERVER" "$@"
        ;;
      sh)
        for argument in "$@"; do
          shift
          case $argument in /volumes/*) argument=$MOCK$argument ;; esac
          set -- "$@" "$argument"
        done
        cd volumes
        exec sh "$@"
        ;;
      etcdutl) mkdir -p "$MOCK$5/member" ;;
    esac
    ;;
  *) exit 125 ;;
esac
