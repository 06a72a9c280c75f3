# shellcheck shell=bash
# Three machines for debian-services.sh: copies of this bare system, each with its own systemd, at 10.0.0.1 to 10.0.0.3.
# Their network exists only inside this system.

init_of() {
  local supervisor
  supervisor=$(pid_of "machine-$1")
  tr -d ' ' <"/proc/$supervisor/task/$supervisor/children"
}

# on MACHINE COMMAND...: as root, in the folder with the packages.
on() { nsenter --target "$(init_of "$1")" --all -- env --chdir=/packages "${@:2}"; }

has_booted() { [[ $(on "$1" systemctl is-system-running) =~ ^(running|degraded)$ ]] && on "$1" test -e /is-a-copy; }

boot_machine() {
  local name=$1 dir=/run/machines/$1
  mkdir -p "$dir"/{changes,work,root}
  mount -t overlay overlay -o "lowerdir=/,upperdir=$dir/changes,workdir=$dir/work" "$dir/root"
  rm "$dir/root/etc/systemd/system/multi-user.target.wants/check.service"
  : >"$dir/root/etc/machine-id"
  touch "$dir/root/is-a-copy"
  echo "$name" >"$dir/root/etc/hostname"
  echo "127.0.0.1 localhost $name" >"$dir/root/etc/hosts"
  echo 'APT::Get::Assume-Yes "true";' >"$dir/root/etc/apt/apt.conf.d/assume-yes"
  # The manual installs Prometheus only on the first machine.
  [[ $name == node1 ]] || rm "$dir/root/etc/systemd/system/multi-user.target.wants/prometheus.service"
  apply systemd-run --unit "machine-$name" --property Delegate=yes --property KillMode=mixed \
    systemd-nspawn --directory "$dir/root" --machine "$name" --boot --keep-unit --register=no --link-journal=no \
    --resolv-conf=off --network-bridge machines --console=passive
}

boot_machines() {
  local name
  MACHINES=(node1 node2 node3)
  mkdir /run/machines
  mount -t tmpfs -o size=8G tmpfs /run/machines
  ip link add machines type bridge
  ip link set machines up
  for name in "${MACHINES[@]}"; do boot_machine "$name"; done
  for name in "${MACHINES[@]}"; do
    eventually has_booted "$name"
    on "$name" ip address add "10.0.0.${name#node}/24" dev host0
    on "$name" ip link set host0 up
  done
}

stop_machines() {
  apply systemctl stop "${MACHINES[@]/#/machine-}"
  umount --recursive /run/machines
  ip link delete machines
  MACHINES=()
}
