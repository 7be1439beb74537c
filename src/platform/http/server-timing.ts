/** The timeouts of the API server. */
import { limits } from '../../lib/limits.ts';

/** The timeouts of an API server, in ms. */
export interface ServerTiming {
  /** Timeout for request headers and for the TLS handshake. */
  readonly headMs: number;
  /** Timeout for an ordinary request body. It does not apply to uploads and streams. */
  readonly bodyMs: number;
  /** Idle timeout of a connection. It does not apply to streams. */
  readonly idleMs: number;
  /** Interval at which the header and body timeouts are checked. */
  readonly checkMs: number;
  /** Grace period for requests in progress at shutdown. */
  readonly stopMs: number;
}

export const serverTiming: ServerTiming = {
  headMs: limits.handshakeMsMax,
  bodyMs: 30_000,
  idleMs: 120_000,
  checkMs: 5000,
  stopMs: 2000,
};
