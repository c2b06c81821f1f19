#!/bin/sh
# Leads an election, takes a lock, makes a guarded write, and runs a job unless that is done. It needs only curl and
# coreutils, on Linux, and follows the rules for safety in client/docs/http.md. Copy it, and set `members` and the work.
# With access control, set COORDCTL_LOGIN to a login file, or set COORDCTL_TOKEN.
#
# - It is one holder with one session. For a concurrent task, start it again, and never call `hold` in the background.
# - It exits at a loss, so run it under a supervisor that restarts it.
# - It stops its work by killing its process group, which `timeout 0` creates. A child process that leaves the group
#   survives, so run such work under `coordctl elect`.
# - It sends one renewal at a time, so it loses its locks if each takes over 2 s.
# - Do not publish a new value as the leader, because the script treats any change of the watched key as a loss.
# - Run it from a file, because `exec` would end an interactive shell.
exec timeout 0 sh -eu /dev/fd/3 3<<'EOF'
members='10.0.0.1:4701 10.0.0.2:4701 10.0.0.3:4701' login=${COORDCTL_TOKEN:+Authorization: Bearer $COORDCTL_TOKEN}
now() { cut -d ' ' -f 1 /proc/uptime | tr -d .; }  # in hundredths of a second
send() {  # one attempt
  echo "$login" | ${runner-} curl -s -m 2 -H @- -X "$1" ${3+--data-raw "$3"} -w ' %{http_code}' \
    ${COORDCTL_LOGIN:+--cacert "$COORDCTL_LOGIN" --cert "$COORDCTL_LOGIN"} \
    "http${COORDCTL_LOGIN:+s}://${members%% *}/v1/$2"
}
after_the_kill() { login=$(cat) timeout 0 sh -c 'kill -KILL -$0; echo "$login" | "$@"' $PPID "$@"; }
stop() {  # After a break, the next holder waits until the session is closed. A process outside the group does that.
  (echo "stopped: $1" >&2) || :
  [ -z "${session-}" ] || runner=after_the_kill send DELETE "sessions/$session" >/dev/null || :
  kill -KILL 0
}
field() { printf %s "$answer" | sed -n "s/.*\"$1\":\"*\([0-9][0-9]*\).*/\1/p"; }
call() {  # only for requests that are safe to repeat; sets $answer
  while :; do
    answer=$(send "$@") || answer=' 503'
    case $answer in *' 2'??) return ;; *' 429' | *' 5'??) ;; *) stop "$answer" ;; esac
    members="${members#* } ${members%% *}"
    sleep 0.1
  done
}
expire() {
  while kill -0 $PPID 2>/dev/null && [ "$(now)" -lt "$1" ]; do sleep 0.1; done
  kill -0 $PPID 2>/dev/null && session='' stop 'the session was not renewed in time' || kill -KILL 0
}
renew() {
  while :; do
    expire $((sent + 800)) &
    [ -z "${timer-}" ] || { kill -KILL "$timer"; wait "$timer"; } 2>/dev/null || :
    timer=$!
    [ -z "$login" ] || call POST login/renew
    sleep 2
    sent=$(now)
    call POST "sessions/$session/renew"
  done
}
watch() {
  while call GET "kv/_coord/$1?after=$2&wait=1s"; do
    case $answer in *'"events":[]'*) set -- "$1" "$(field revision)" ;; *) stop "$1 was lost" ;; esac
  done
}
start() { (trap '' HUP TERM; set +e; "$@") & helpers="${helpers-} $!"; }  # they must outlive the work
acquire() {  # sets $token
  while call POST "${1}s/$2?session=$session&wait=1s&keep_place${3-}"; [ "${answer##* }" = 202 ]; do :; done
  token=$(field token)
}
hold() { acquire "$@"; start watch "$1/$2" "$token"; }

sent=$(now)
call POST 'sessions?ttl=10s'
session=$(field id)
start renew
hold election billing/scheduler '&value=host-17'
hold lock billing/reports
call PUT "kv/billing/report?guard=lock:billing/reports:$token" '42 pages'  # the work

acquire job billing/invoices '&id=2027-01'
if [ "$token" ]; then
  start watch lock/billing/invoices "$token"
  call PUT "kv/billing/invoices/2027-01?guard=lock:billing/invoices:$token" sent  # the job's work
  kill -KILL "${helpers##* }" && helpers=${helpers% *}  # the watch would take the release for a loss
  call PUT "jobs/billing/invoices?session=$session&token=$token&id=2027-01&outcome=done"
else
  case $answer in *'"outcome":"done"'*) ;; *) stop "$answer" ;; esac
fi
kill -KILL $helpers
call DELETE "sessions/$session"
EOF
