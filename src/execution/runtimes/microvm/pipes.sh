# Like session.sh, but without a terminal. Serial port SLOT carries stdin and stdout, and the next port
# carries stderr.
#
#   busybox sh pipes.sh QUOTED_COMMAND
# shellcheck disable=SC2154 # Other parts of the assembled script set these variables.
. /vm/scripts/chunks.sh
. /vm/scripts/slots.sh
claim_slot 9 11 13

{ cat /vm/scripts/chunks.sh && printf 'set -- %s\n' "${1:-sh}"; } >"/vm/sessions/$$"
exec 3<>"port-$slot.in" 4<>"port-$slot.out" 5<>"port-$((slot + 1)).out" 6<&0

# An interrupted session may have left data in either direction.
discard_pending <&3
echo "pipes $slot $$" >&7
read -r event <&8
[ "$event" = started ] || exit 125
discard_pending <&4
discard_pending <&5
echo "begin $$" >&3

# This relay has its own process group, because it may still be waiting for input at the end.
setsid sh -c '. /vm/scripts/chunks.sh; send_chunks "$0"' "part-$slot" <&6 >&3 2>/dev/null &
input_relay=$!
receive_chunks <&5 >&2 &
status=125
receive_chunks <&4 && wait $! && read -r status <&8
kill "-$input_relay" $! 2>/dev/null
release_slot
case $status in [0-9] | [0-9][0-9] | [0-9][0-9][0-9]) exit "$status" ;; esac
exit 125
