// TCP connections and their timeouts. docs/guides/clients.md describes them for all clients.
//
// The kernel detects a silent peer, whose machine has lost power or whose address has changed: it acknowledges
// neither data nor keepalive probes. A slow peer does, so only the response timeout limits the wait for it.

package muster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"time"
)

const (
	connectTimeout = 10 * time.Second
	probeInterval  = 10 * time.Second
	// silenceTimeout is how long a peer may be silent before its connection fails.
	silenceTimeout = 30 * time.Second
)

// dialTLS limits the handshake to timeout, and connecting also to connectTimeout.
func dialTLS(ctx context.Context, address string, config *tls.Config, timeout time.Duration) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	dialer := net.Dialer{Timeout: connectTimeout, KeepAlive: probeInterval, Control: limitSilence}
	plain, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address)
	secure := tls.Client(plain, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		plain.Close()
		return nil, err
	}
	return secure, nil
}

func setKeepalive(socket net.Conn, isOn bool) {
	if secure, ok := socket.(*tls.Conn); ok {
		secure.NetConn().(*net.TCPConn).SetKeepAlive(isOn)
	}
}

// isTimeout reports whether a deadline has passed. ETIMEDOUT means a lost connection instead.
func isTimeout(err error) bool {
	var netError net.Error
	return errors.As(err, &netError) && netError.Timeout() && !errors.Is(err, syscall.ETIMEDOUT)
}
