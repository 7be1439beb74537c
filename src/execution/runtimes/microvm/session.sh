# Connects its standard streams to a new command in the guest, and exits with that command's status. It runs
# in the sandbox, beside launcher.sh, which closes the session if this process is killed.
#
#   busybox sh session.sh MODE QUOTED_COMMAND     MODE is terminal, main, check or console
# shellcheck disable=SC3043,SC3045 # BusyBox has local and these options of read.
# shellcheck disable=SC2154 # Other parts of the assembled script set these variables.
mode=$1
. /vm/scripts/slots.sh

# Health checks have their own terminal, so that users cannot block them.
case $mode in
check) claim_slot 0 ;;
console) claim_slot console ;;
*) claim_slot 1 2 3 ;;
esac

printf 'set -- %s\n' "$2" >"/vm/sessions/$$"
exec 5<>"terminal-$slot.out" 6<&0

size() { stty size 2>/dev/null <&6 || echo 24 80; }
if [ "$mode" != check ]; then
# A switch to raw mode would turn a pending end of input into a NUL byte, so read that input first.
  stty -echo
  : >"typed-$slot"
  while read -r -t 0; do
    dd bs=4096 count=1 >"part-$slot" 2>/dev/null
    if [ -s "part-$slot" ]; then cat "part-$slot"; else printf '\004'; fi >>"typed-$slot"
    [ -s "part-$slot" ] || break
  done
  stty raw
  trap 'echo "resize $slot $(size)" >&7' WINCH
fi

# The console's output is a file, which starts with the kernel's messages. The other outputs are FIFOs.
if [ "$mode" = console ]; then
  while cat <&5; do sleep 0.05; done &
else
  discard_pending <&5
  cat <&5 &
fi
relays=$!

echo "open $slot $$ $mode $(size)" >&7
while :; do
  read -r event <&8 || continue
  case $event in
  started)
    [ "$mode" = check ] || [ "$has_input" ] && continue
    has_input=1
# The static BusyBox's cat uses sendfile, which locks the FIFO while it waits for input, and so blocks QEMU.
    { cat "typed-$slot" && exec dd bs=4096 2>/dev/null; } <&6 >"terminal-$slot.in" &
    relays="$relays $!"
    ;;
  [0-9] | [0-9][0-9] | [0-9][0-9][0-9]) break ;;
  esac
done
while [ "$mode" != console ] && read -r -t 0 <&5; do sleep 0.05; done
sleep 0.2
kill $relays 2>/dev/null
release_slot
exit "$event"
