#!/bin/sh
# Leads an election, holds a lock and prints every change under a prefix, with only curl and coreutils, on Linux.
#
# usage: service.sh NAME PREFIX URL...     (NAME and PREFIX percent-encoded)
#
# It is one holder with one session. A concurrent task needs its own session, or both would get the same lock.
# It keeps going while a member with a quorum is reachable. It kills itself and its child processes before its session
# can expire, and as soon as it sees that its leadership or lock was broken: see client/docs/http.md.
# With access control, set COORDCTL_LOGIN to a login file, or set COORDCTL_TOKEN.

# `timeout 0` sets no limit. It creates a process group, so that `kill 0` spares the caller, and passes signals on to it.
[ "${SERVICE_GROUP-}" = $PPID ] || SERVICE_GROUP=$$ exec timeout 0 sh "$0" "$@"

name=$1 prefix=$2
shift 2
urls=$*
login=${COORDCTL_TOKEN:+Authorization: Bearer $COORDCTL_TOKEN}

stop() {  # stop REASON
  (echo "stopped: $1" >&2)  # in a subshell, which SIGPIPE may kill
  # After a break, the next holder waits until the session is closed. A process outside the group kills it, and does that.
  # shellcheck disable=SC2016  # for the inner shell
  [ -z "$session" ] || login=$login timeout 0 sh -c 'kill -KILL -$0; echo "$login" | curl -s -m 2 -H @- -X DELETE "$@"' \
    $PPID ${COORDCTL_LOGIN:+--cacert "$COORDCTL_LOGIN" --cert "$COORDCTL_LOGIN"} "${urls%% *}/v1/sessions/$session" >/dev/null
  kill -KILL 0
}

now() {  # hundredths of a second, including suspend
  cut -d ' ' -f 1 /proc/uptime | tr -d .
}

send() {  # send METHOD PATH SECONDS: one attempt; sets $answer
  # The token goes through a pipe, because other users can see arguments.
  answer=$(echo "$login" | curl -s -m "$3" -H @- -X "$1" -w ' %{http_code}' \
    ${COORDCTL_LOGIN:+--cacert "$COORDCTL_LOGIN" --cert "$COORDCTL_LOGIN"} "${urls%% *}/v1/$2")
}

call() {  # like send, but repeats the request until a member answers; sets $sent to the time of the last attempt
  while :; do
    sent=$(now)
    send "$@" && case $answer in
      *' 2'??) return ;;
      *' 429' | *' 5'??) ;;
      *) stop "$answer" ;;
    esac
    case $urls in *' '*) urls="${urls#* } ${urls%% *}" ;; esac
    sleep 0.1
  done
}

field() {  # field NAME: the last such number in $answer, or nothing if it is null
  value=${answer##*\""$1"\":} && value=${value#\"}
  echo "${value%%[!0-9]*}"
}

start() {  # start COMMAND...: in the background, where it must outlive the work
  (trap '' HUP TERM && "$@") &
  helpers="$helpers $!"
}

# No member can tell a client that is cut off. This polls, because a sleep does not count suspend.
expire() {  # expire DEADLINE
  while [ "$(now)" -lt "$1" ]; do
    kill -0 $PPID 2>/dev/null || kill -KILL 0  # the script has ended
    sleep 0.1
  done
  session='' stop 'the session was not renewed in time'
}

renew() {
  timer=
  while :; do
    expire $((sent + 800)) &  # 8 s of the 10: the rest is for clocks that run at different rates
    [ -z "$timer" ] || { kill -KILL "$timer" && wait "$timer"; } 2>/dev/null
    timer=$!
    [ -z "$login" ] || call POST login/renew 2  # using a token does not extend it
    sleep 2
    call POST "sessions/$session/renew" 2
  done
}

# Renewals still succeed after a break. The key changes with its holder, or if the leader publishes a new value.
notice_break() {  # notice_break KEY TOKEN
  after=$2
  while call GET "kv/$1?after=$after&wait=1s" 2; do
    case $answer in *'"events":[]'*) after=$(field revision) ;; *) stop "$1 was lost" ;; esac
  done
}

hold() {  # hold lock|election NAME [ARGUMENTS]: waits in the queue; sets $token to the fencing token
  token=
  while [ -z "$token" ]; do
    call POST "${1}s/$2?session=$session&wait=5s&keep_place$3" 7
    token=$(field token)
  done
  start notice_break "_coord/$1/$2" "$token"
}

# Lets the next holder start at once. The shell runs a trap only after the work in the foreground has ended.
close() {
  trap '' HUP INT TERM
  # shellcheck disable=SC2086  # a list
  kill -KILL $helpers
  send DELETE "sessions/$session" 2
  exit 1
}

helpers='' session=''
call POST "sessions?ttl=10s&name=$name" 2
session=$(field id)
start renew
trap close HUP INT TERM
hold election service "&value=$name"
echo "leading with token $token"
hold lock service
echo "holding the lock with token $token"

# The work. Its writes would carry ?guard=lock:service:$token.
# Each poll returns the changes after a revision, and the revision to continue from.
call GET "kv/$prefix?prefix&wait=0" 2
echo watching
while :; do
  case $answer in *'"events":[]'*) ;; *) printf '%s\n' "${answer% 200}" ;; esac
  call GET "kv/$prefix?prefix&wait=5s&after=$(field revision)" 7
done
