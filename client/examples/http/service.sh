#!/bin/sh
# Leads an election, holds a lock and prints every change under a prefix, with only curl.
#
# usage: service.sh NAME PREFIX URL...     (NAME and PREFIX percent-encoded)
#
# It keeps going while any member is reachable, and exits when its session has expired.
name=$1 prefix=$2
shift 2
urls=$*

call() {  # call PATH SECONDS: sends a POST that is safe to repeat, until a member answers; sets $answer
  while :; do
    for url in $urls; do
      answer=$(curl -s -m "$2" -X POST -w ' %{http_code}' "$url/v1/$1") &&
        case $answer in
          *' 2'??) return ;;
          *' 429' | *' 5'??) ;;
          *) echo "$answer" >&2 && return 1 ;;
        esac
      sleep 0.1
    done
  done
}

field() {  # field NAME: the last such number in $answer, or nothing if it is null
  value=${answer##*\""$1"\":} && value=${value#\"}
  echo "${value%%[!0-9]*}"
}

acquire() {  # acquire PATH: waits in the queue; sets $token to the fencing token
  token=
  while [ -z "$token" ]; do
    call "$1&wait=5s&keep_place" 7 || exit 1
    token=$(field token)
  done
}

call "sessions?ttl=10s&name=$name" 2 || exit 1
session=$(field id)
(while kill -0 $$ 2>/dev/null && call "sessions/$session/renew" 2; do sleep 2; done; kill $$ 2>/dev/null) &
acquire "elections/service?session=$session&value=$name"
echo "leading with token $token"
acquire "locks/service?session=$session"
echo "holding the lock with token $token"

# Each poll returns the changes after a revision, and the revision to continue from.
after=
while :; do
  for url in $urls; do
    while answer=$(curl -s -m 7 -w ' %{http_code}' "$url/v1/kv/$prefix?prefix&wait=${after:+5s&after=}${after:-0}"); do
      case $answer in
        *' 200') ;;
        *' 410') echo "$answer" >&2 && exit 1 ;;
        *) break ;;
      esac
      [ -n "$after" ] || echo watching
      after=$(field revision)
      case $answer in *'"events":[]'*) ;; *) printf '%s\n' "${answer% 200}" ;; esac
    done
    sleep 0.1
  done
done
