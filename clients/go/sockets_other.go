// Systems without TCP_USER_TIMEOUT rely on keepalive probes and on the response timeout.

//go:build !linux

package muster

import "syscall"

var limitSilence func(network, address string, socket syscall.RawConn) error
