// The REST API client: transport, errors and CA verification.

package muster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base32"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Error is an error response from a node, or a failure to reach one. Code is machine-readable, such as
// NOT_FOUND. For memory operations it is the name of the protocol's error code, such as OVERFLOW.
type Error struct {
	Code       string `json:"error_code"`
	Message    string `json:"message"`
	Details    string `json:"details"`
	Suggestion string `json:"suggestion"`
	// isFailover is set if a change of the cluster's leader may have caused the error.
	isFailover bool
	// isLost is set if the connection failed. The server may have processed the request.
	isLost bool
	// retryAfter is set if a request rate limit rejected the request, which then has had no effect.
	retryAfter time.Duration
}

const (
	// failoverTimeout is how long an idempotent request is repeated while the cluster's leader changes.
	failoverTimeout = 25 * time.Second
	failoverPause   = 250 * time.Millisecond
	// rateLimitTimeout is how long a request is repeated while a request rate limit rejects it.
	rateLimitTimeout = 10 * time.Minute
)

func (e *Error) Error() string {
	parts := []string{}
	for _, part := range []string{e.Message, e.Details, e.Suggestion} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, ". ")
}

// api calls one node's REST API, over its Unix socket or over HTTPS with an API key.
type api struct {
	origin, key string
	client      http.Client
	timeout     time.Duration
}

func newAPI(options Options) (*api, error) {
	to, err := findTarget(options)
	if err != nil {
		return nil, err
	}
	key := strings.TrimSpace(to.key)
	if len(to.servers) == 0 {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", to.socket)
		}
		return &api{"http://localhost", key, http.Client{Transport: &http.Transport{DialContext: dial}}, options.Timeout}, nil
	}
	addresses, err := addressesOf(to.servers)
	if err != nil {
		return nil, err
	}
	var tlsConfig *tls.Config
	if block, _ := pem.Decode([]byte(to.caPEM)); block != nil {
		tlsConfig, err = tlsConfigFor(block.Bytes)
	} else {
		tlsConfig, addresses, err = fetchClusterCA(addresses, key, options.Timeout)
	}
	if err != nil {
		return nil, err
	}
	verifyChain := tlsConfig.VerifyConnection
	tlsConfig.VerifyConnection = func(state tls.ConnectionState) error {
		if names := state.PeerCertificates[0].Subject.Organization; len(names) != 1 || names[0] != "controller" {
			return fmt.Errorf("the server is not a controller, and gets no credentials")
		}
		return verifyChain(state)
	}
	return &api{"https://" + addresses[0], key, http.Client{Transport: transportTo(addresses, tlsConfig)}, options.Timeout}, nil
}

// addressesOf converts server names and URLs to host:port.
func addressesOf(servers []string) (addresses []string, err error) {
	for _, server := range servers {
		if !strings.Contains(server, "://") {
			server = "https://" + server
		}
		parsed, err := url.Parse(server)
		if err != nil || parsed.Scheme != "https" || parsed.Hostname() == "" {
			return nil, &Error{Code: "INVALID_CONFIG", Message: "invalid server address", Details: server}
		}
		if parsed.Port() == "" {
			parsed.Host = net.JoinHostPort(parsed.Hostname(), "7443")
		}
		addresses = append(addresses, parsed.Host)
	}
	return addresses, nil
}

// transportTo opens each connection to the first of the addresses that completes a handshake.
func transportTo(addresses []string, config *tls.Config) *http.Transport {
	return &http.Transport{DialTLSContext: func(ctx context.Context, _, _ string) (_ net.Conn, err error) {
		for _, address := range addresses {
			var conn *tls.Conn
			if conn, err = dialTLS(ctx, address, config, connectTimeout); err == nil {
				return conn, nil
			}
		}
		return nil, err
	}}
}

// call returns the raw response body. It repeats lookups and requests with an idempotency-key header during a
// failover, and once after a lost connection. It repeats any request that a rate limit rejects.
func (a *api) call(method, path string, body any, headers ...string) ([]byte, error) {
	isIdempotent := method == "GET" || path == "/memory/access"
	for i := 0; i < len(headers); i += 2 {
		isIdempotent = isIdempotent || headers[i] == "idempotency-key"
	}
	var deadline time.Time
	rateLimitDeadline := time.Now().Add(rateLimitTimeout)
	for {
		payload, err := a.callOnce(method, path, body, headers)
		if failure, ok := err.(*Error); ok && failure.isLost && isIdempotent {
			// After a change of address, the idle connections are dead too.
			a.client.CloseIdleConnections()
			payload, err = a.callOnce(method, path, body, headers)
		}
		apiError, ok := err.(*Error)
		if ok && apiError.retryAfter > 0 && time.Until(rateLimitDeadline) > apiError.retryAfter {
			time.Sleep(apiError.retryAfter)
			continue
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(failoverTimeout)
		}
		if !ok || !apiError.isFailover || !isIdempotent || time.Now().After(deadline) {
			return payload, err
		}
		time.Sleep(failoverPause)
	}
}

func (a *api) callOnce(method, path string, body any, headers []string) ([]byte, error) {
	var content io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		content = bytes.NewReader(text)
	}
	ctx, cancel := context.WithTimeout(context.Background(), a.timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, a.origin+"/api/v1"+path, content)
	if err != nil {
		return nil, err
	}
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	if body != nil {
		request.Header.Set("content-type", "application/json")
	}
	if a.key != "" {
		request.Header.Set("authorization", "Bearer "+a.key)
	}
	response, err := a.client.Do(request)
	if err != nil {
		return nil, unreachable(err)
	}
	defer response.Body.Close()
	payload, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, unreachable(err)
	}
	if response.StatusCode/100 == 2 {
		return payload, nil
	}
	apiError := &Error{}
	if json.Unmarshal(payload, apiError) != nil || apiError.Code == "" {
		apiError = &Error{Code: "INTERNAL", Message: fmt.Sprintf("unexpected HTTP status %d", response.StatusCode)}
	}
	apiError.isFailover = response.Header.Get("muster-should-retry") == "true"
	if response.Header.Get("muster-rate-limited") == "true" {
		seconds, _ := strconv.Atoi(response.Header.Get("retry-after"))
		apiError.retryAfter = time.Duration(seconds) * time.Second
	}
	return nil, apiError
}

// json makes a request and unmarshals the response's "data" field into data.
func (a *api) json(method, path string, body, data any, headers ...string) error {
	payload, err := a.call(method, path, body, append(headers, "accept", "application/json")...)
	if err != nil {
		return err
	}
	return json.Unmarshal(payload, &struct {
		Data any `json:"data"`
	}{data})
}

func unreachable(err error) error {
	if isTimeout(err) {
		return &Error{Code: "TIMEOUT", Message: "the request to the node timed out"}
	}
	return &Error{
		Code: "UNAVAILABLE", Message: "the node cannot be reached", Details: err.Error(), isLost: true,
		Suggestion: "start a node with `muster up`, or set MUSTER_SERVER and MUSTER_API_KEY",
	}
}

// fetchClusterCA downloads the CA certificate from the node and checks it against the fingerprint in the API key.
// It also returns the addresses to use, because a worker names the controllers.
func fetchClusterCA(addresses []string, key string, timeout time.Duration) (*tls.Config, []string, error) {
	origin := "https://" + addresses[0]
	parts := strings.Split(strings.TrimSpace(key), "_")
	encoding := base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)
	if len(parts) != 4 || parts[0] != "mk1" {
		return nil, nil, malformedKey()
	}
	fingerprint, err := encoding.DecodeString(strings.ToLower(parts[1]))
	if err != nil || len(fingerprint) != 16 {
		return nil, nil, malformedKey()
	}
	// Skipping verification is safe here, because the downloaded CA must match the key's fingerprint.
	unverified := http.Client{Timeout: timeout, Transport: transportTo(addresses, &tls.Config{InsecureSkipVerify: true})}
	response, err := unverified.Get(origin + "/ca.pem")
	if err != nil {
		return nil, nil, unreachable(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err != nil {
		return nil, nil, unreachable(err)
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if digest := sha256.Sum256(block.Bytes); bytes.Equal(digest[:16], fingerprint) {
			if listed := response.Header.Get("muster-controllers"); listed != "" {
				addresses = strings.Split(listed, ",")
			}
			config, err := tlsConfigFor(block.Bytes)
			return config, addresses, err
		}
	}
	return nil, nil, &Error{
		Code: "UNAUTHENTICATED", Message: "the API key belongs to a different cluster", Details: origin,
		Suggestion: "check MUSTER_SERVER, or create a new key with `muster keys create`",
	}
}

func malformedKey() error {
	return &Error{Code: "UNAUTHENTICATED", Message: "malformed API key", Suggestion: "create one with `muster keys create`"}
}

// tlsConfigFor accepts any certificate signed by ca, whatever its host name, because node addresses change.
func tlsConfigFor(ca []byte) (*tls.Config, error) {
	certificate, err := x509.ParseCertificate(ca)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	verify := func(state tls.ConnectionState) error {
		intermediates := x509.NewCertPool()
		for _, each := range state.PeerCertificates[1:] {
			intermediates.AddCert(each)
		}
		_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates})
		return err
	}
	// InsecureSkipVerify disables the default checks. VerifyConnection still verifies the chain.
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: verify}, nil
}
