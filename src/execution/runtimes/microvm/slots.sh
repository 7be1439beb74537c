# Functions for session.sh and pipes.sh. A slot is a device of the guest that serves one session at a time.
# shellcheck disable=SC3043,SC3045 # BusyBox has local and these options of read.

# Sets `slot` to the first free one of the arguments, or exits. Opens descriptor 7 for requests to the guest,
# and descriptor 8 for its reports about this session.
claim_slot() {
  until [ -p /tmp/vm/control.in ]; do sleep 0.1; done
  cd /tmp/vm || exit
  for _ in 1 2 3 4; do
    for slot; do
      (set -C && echo $$ >"lock-$slot") 2>/dev/null || continue
      mkfifo "events-$$"
      exec 7<>control.in 8<>"events-$$"
      return
    done
    sleep 1
  done
  echo 'All sessions of this kind are in use in the microVM. Close one and try again.' >&2
  exit 125
}

release_slot() {
  echo "close $slot" >&7
  rm -f "events-$$" "/vm/sessions/$$" "lock-$slot"
}

discard_pending() {
  while read -r -t 0; do dd bs=65536 count=1 >/dev/null 2>&1; done
}
