// Tests of the REST API client during a failover and under a rate limit.

package muster

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestOnlyIdempotentRequestsAreRepeatedDuringAFailover(t *testing.T) {
	requests := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests++
		if requests < 3 {
			w.Header().Set("muster-should-retry", "true")
			http.Error(w, `{"error_code": "UNAVAILABLE"}`, http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	client := &api{origin: server.URL, timeout: time.Minute}
	if _, err := client.call("POST", "/tasks", nil); !hasCode(err, "UNAVAILABLE") || requests != 1 {
		t.Fatalf("without a key: %d requests, error %v", requests, err)
	}
	if _, err := client.call("POST", "/tasks", nil, "idempotency-key", "a"); err != nil || requests != 3 {
		t.Fatalf("with a key: %d requests, error %v", requests, err)
	}
}

func TestAnyRequestIsRepeatedAfterARateLimit(t *testing.T) {
	requests := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests++
		if requests == 1 {
			w.Header().Set("muster-rate-limited", "true")
			w.Header().Set("retry-after", "1")
			http.Error(w, `{"error_code": "RESOURCE_EXHAUSTED"}`, http.StatusTooManyRequests)
		}
	}))
	defer server.Close()
	client := &api{origin: server.URL, timeout: time.Minute}
	if _, err := client.call("POST", "/tasks", nil); err != nil || requests != 2 {
		t.Fatalf("%d requests, error %v", requests, err)
	}
}
