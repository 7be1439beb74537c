# Sends a byte stream over a serial port, which has no end of file. Each chunk follows a line with its size,
# and the size 0 ends the stream. The node and the guest both use these functions.
# shellcheck disable=SC3043,SC3045 # BusyBox has local and these options of read.

# $1 is a temporary file.
send_chunks() {
  local size
  while dd bs=65536 count=1 of="$1" 2>/dev/null && size=$(wc -c <"$1") && echo "$size"; do
    [ "$size" = 0 ] && return
    dd bs=65536 if="$1" 2>/dev/null || break
  done
  return 1
}

receive_chunks() {
  local size
  while read -r -n 6 size; do
    case $size in
    0) return 0 ;;
    '' | *[!0-9]* | ??????) break ;;
    esac
    dd bs="$size" count=1 iflag=fullblock 2>/dev/null || break
  done
  return 1
}
