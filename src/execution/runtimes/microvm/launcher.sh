# Runs QEMU as the command of a sandbox, and exits with the status of the command in the guest. README.md
# describes the messages. The guest is hostile, so no part of a message is evaluated or used unchecked.
#
# /vm/scripts/settings sets QEMU's arguments and the other variables; see guest-settings.ts.
# shellcheck disable=SC3043,SC3045 # BusyBox has local and these options of read.
# shellcheck disable=SC2154 # Other parts of the assembled script set these variables.
. /vm/scripts/settings
trap '' XFSZ
rm -rf /tmp/vm
mkdir /tmp/vm && cd /tmp/vm || exit
for slot in 0 1 2 3; do fifos="$fifos terminal-$slot.in terminal-$slot.out"; done
for port in 9 10 11 12 13 14; do fifos="$fifos port-$port.in port-$port.out"; done
mkfifo $fifos terminal-console.in monitor.in control.out control.in || exit
: >terminal-console.out
: >qemu-status
ln -s /dev/null monitor.out
exec 4>&1 5>&2 6<&0 7<>control.in 8<>control.out 9<>monitor.in 2>>qemu.log

# Under emulation the guest reads this machine's TSC, whose frequency is half the BogoMIPS value. The
# guest's own calibration can hang on a busy machine.
if [ "$is_emulated" ]; then
  khz=$(awk '/^bogomips/ { printf "%d", $3 * 500; exit }' /proc/cpuinfo)
  kernel_options="$kernel_options tsc_early_khz=${khz:-2000000}"
fi

is_started=
forward() {
  [ "$is_started" ] || exit $((128 + $1))
  echo "signal $1" >&7
}
# shellcheck disable=SC2064 # Each trap gets its own signal.
for signal in 1 2 10 12 15; do trap "forward $signal" $signal; done

{
  "$qemu" "$@" -append "$kernel_options" <&6 >/dev/null 6<&- 7<&- 8<&- 9<&-
  echo $? >qemu-status
  printf '\nstopped\n' >&8
} &
exec </dev/null 6<&-

# Records a finding for the driver. See result.ts.
record() { printf '%s %.300s\n' "$1" "$2" >>/tmp/microvm-result; }

fail() {
  record failure "$1"
  exit 125
}

is_number() {
  case $1 in '' | *[!0-9]* | ??????????*) return 1 ;; esac
}

explain_stop() {
  panic=$(tail -c 65536 terminal-console.out | tr -d '\r' | grep -a -o -m 1 'Kernel panic.*')
  [ "$panic" ] && [ "$is_started" ] && fail "the microVM crashed: $panic"
  [ "$1" = 0 ] || fail "QEMU exited with status $1: $(grep -v warning: qemu.log | tail -n 1)"
  [ "$is_started" ] && fail 'the microVM shut down or rebooted before its command exited'
  fail "the microVM did not boot: $(tr -d '\r' <terminal-console.out | grep -av -e '^$' -e PCI: | head -n 1)"
}

# Closes the sessions whose process was killed, and frees their terminals.
close_sessions() {
  for lock in lock-*; do
    [ -s "$lock" ] && read -r pid <"$lock" && ! kill -0 "$pid" 2>/dev/null || continue
    echo "close ${lock#lock-}" >&7
    rm -f "$lock" "events-$pid" "/vm/sessions/$pid"
  done
}

# Count timeouts instead of reading a clock, so that a paused attempt does not appear to hang.
silent_seconds=0
while :; do
  close_sessions
# A timeout discards what `read` has consumed, so it applies only to the first byte of a message.
  if ! IFS= read -r -t 1 -n 1 initial <&8; then
    silent_seconds=$((silent_seconds + 1))
    if [ "$is_started" ] && [ $silent_seconds -ge "$hang_seconds" ]; then
      fail "the microVM hung: it did not respond for $hang_seconds s"
    fi
    [ $silent_seconds -lt "$boot_seconds" ] || fail "the microVM did not boot within $boot_seconds s"
    continue
  fi
  [ "$initial" ] && read -r -n 400 message first second third <&8 || continue
  silent_seconds=0
  case $initial$message in
  started) is_started=1 ;;
  unstarted) start_problem="$first $second $third" ;;
  session)
    is_number "$first" && [ -p "events-$first" ] && printf '%.10s\n' "$second" 1<>"events-$first"
    ;;
  port)
    is_number "$first" && is_number "$second" || continue
    case " $ports " in *" $first "*) ;; *) continue ;; esac
    echo "hostfwd_remove net tcp:127.0.0.1:$first" >&9
    [ "$second" = 0 ] || echo "hostfwd_add net tcp:127.0.0.1:$first-:$second" >&9
    ;;
  exit)
    [ ! "$status" ] && is_number "$first" && [ "$first" -le 255 ] || continue
    status=$first
    [ "$start_problem" ] && record unstarted "$start_problem"
    record oom-kills "$second"
    record forks-refused "$third"
# QEMU writes the remaining output before it exits.
    echo quit >&9
    ;;
  stopped)
# The guest can send this message too.
    read -r qemu_status <qemu-status || continue
    [ "$status" ] && exit "$status"
    explain_stop "$qemu_status"
    ;;
  esac
done
