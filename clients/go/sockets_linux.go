// The socket option that only Linux has.

package muster

import "syscall"

const tcpUserTimeout = 18

// limitSilence also covers unacknowledged data, during which the kernel sends no keepalive probes.
func limitSilence(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) {
		syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(silenceTimeout.Milliseconds()))
	})
}
