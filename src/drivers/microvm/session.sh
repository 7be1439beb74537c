# Connects its standard streams to a new command in the guest, and exits with that command's status. It runs
# in the sandbox, beside launcher.sh, which closes the session if this process is killed.
#
#   busybox sh session.sh MODE QUOTED_COMMAND     MODE is terminal, main, check or console
mode=$1
until [ -p /tmp/vm/control.in ]; do sleep 0.1; done
cd /tmp/vm || exit

# Health checks have their own terminal, so that users cannot block them.
case $mode in
check) slots=0 ;;
console) slots=console ;;
*) slots='1 2 3' ;;
esac
claim_slot() {
  for _ in 1 2 3 4; do
    for slot in $slots; do (set -C && echo $$ >"lock-$slot") 2>/dev/null && return; done
    sleep 1
  done
  return 1
}
if ! claim_slot; then
  echo 'All terminals of this kind are in use in the microVM. Close one and try again.' >&2
  exit 125
fi

printf 'set -- %s\n' "$2" >"/vm/sessions/$$"
mkfifo "events-$$"
exec 5<>"terminal-$slot.out" 6<&0 7<>control.in 8<>"events-$$"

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
  while read -r -t 0 <&5; do dd bs=65536 count=1 <&5 >/dev/null 2>&1; done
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
echo "close $slot" >&7
rm -f "events-$$" "/vm/sessions/$$" "lock-$slot"
exit "$event"
