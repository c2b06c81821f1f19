# shellcheck shell=bash
# Bare Debian systems in folders. The including script sets $log.

say() { printf '== %s\n' "$*"; }
fail() {
  printf 'tests/package/%s: %s\n' "${0##*/}" "$*" >&2
  exit 1
}
cannot_run() {
  printf 'tests/package/%s: skipped: %s\n' "${0##*/}" "$*" >&2
  exit 77
}

[ "$(id -u)" = 0 ] || cannot_run "it needs root, to install packages into another root directory"
for program in debootstrap apt-get ip unshare; do
  command -v $program >/dev/null || cannot_run "$program is missing (.ci/setup --with package --packages)"
done
unshare --mount --net --pid --fork --kill-child true 2>/dev/null ||
  cannot_run "namespaces are not allowed here (unshare)"
host_suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)

# enter ROOT COMMAND...: runs COMMAND in a chroot and a PID namespace, so no process outlives it.
# enter_alone: also in a network namespace that has only a loopback interface, which also answers 10.0.0.0/24.
own=(--mount --pid --fork --kill-child)
clean='env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive'
# shellcheck disable=SC2016  # expanded by the inner shell
go='mount -t proc proc "$1/proc" && root=$1 && shift && exec chroot "$root" '"$clean"' "$@"'
enter() { unshare "${own[@]}" sh -c "$go" - "$@"; }
enter_alone() { unshare "${own[@]}" --net sh -c "ip link set lo up && ip address add 10.0.0.1/24 dev lo && $go" - "$@"; }

# Installs the programs of .ci/toolchain in a system. They work only under the path that they have here.
# shellcheck disable=SC2154  # $root
add_toolchain() {  # add_toolchain ROOT
  local folder=$root/build/toolchain
  "$root/.ci/toolchain" >/dev/null || cannot_run ".ci/toolchain failed"
  rm -rf "$1$folder"
  mkdir -p "$1$folder"
  cp -al "$folder"/{bin,gcc,tools} "$1$folder"
  ln -sf -t "$1/usr/local/bin" "$folder"/bin/*
}

# Boots a copy of ROOT, runs /test/SCRIPT there, and fails if that does. ROOT needs systemd and user-mode-linux.
# That kernel is an ordinary process, so systemd gets cgroups and mounts without touching the machine's.
boot() {  # boot ROOT SCRIPT
  printf '%s\n' '[Unit]' SuccessAction=poweroff-force FailureAction=poweroff-force '[Service]' Type=oneshot \
    StandardOutput=tty "ExecStart=sh -c 'bash /test/$2 && echo script passed || journalctl -n 30 --no-pager'" \
    >"$1/etc/systemd/system/test.service"
  rm -f "$1.disk"
  mke2fs -q -t ext4 -d "$1" "$1.disk" 8G >/dev/null
  timeout -k 10 900 unshare "${own[@]}" --net "$1/usr/bin/linux.uml" mem=2G ubd0="$1.disk" root=/dev/ubda rw \
    uml_dir="$1" quiet con=null con0=null,fd:1 init=/lib/systemd/systemd systemd.unit=test.service \
    </dev/null 2>&1 | cat >"$1.console" || true
  grep -q '^script passed' "$1.console" || fail "$2 failed: $(tail -n 60 "$1.console")"
}

# The Debian repositories that apt is configured for, changed to SUITE: URI, suite and component, one per line.
# shellcheck disable=SC2016  # apt-get's own variables
repositories() {  # repositories SUITE
  apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' \
    'Origin: Debian' | sed -n "s/ $host_suite/ $1/p" | sort -u
}

# shellcheck disable=SC2154  # $log
make_root() {  # make_root SUITE FOLDER: does nothing if FOLDER exists
  local mirror proxy='' new=$2.new
  [ ! -d "$2" ] || return 0
  mirror=$(repositories "$1" | awk -v suite="$1" '$2 == suite && $3 == "main" { print $1; exit }')
  [ -n "$mirror" ] || cannot_run "apt has no mirror of Debian configured"
  eval "$(apt-config shell proxy Acquire::http::Proxy)"
  say "Creating a bare Debian $1 (cached for the next run)"
  rm -rf "$new"
  mkdir -p "$new"
  # debootstrap mounts and unmounts /proc and /sys, which must not affect the host.
  http_proxy=$proxy unshare --mount debootstrap --variant=minbase "$1" "$new" "$mirror" >>"$log" 2>&1 ||
    cannot_run "debootstrap failed: $(tail -n 3 "$log")"
  repositories "$1" | sed 's/^/deb /' >"$new/etc/apt/sources.list"
  apt-config dump | grep -i '::proxy' >"$new/etc/apt/apt.conf.d/90proxy" || true
  mv "$new" "$2"
}
