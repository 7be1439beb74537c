/**
 * Creates a client for the local node or a remote cluster, and resolves the default connection
 * settings.
 */

import { accessSync, constants, existsSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { parseApiKey } from '../cluster/accounts/model/api-key.ts';
import { defaultHttpsPort } from '../domain/cluster/join-code.ts';
import {
  groupSocketPath,
  membershipPath,
  musterHome,
  nodeSocketPath,
} from '../lib/data-directory.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { parseTraceContext } from '../lib/request-context.ts';
import { findLogin, readLogins, saveControllers } from './logins.ts';
import { MusterClient } from './muster-client.ts';
import { firstToRespond } from './servers.ts';
import { type Endpoint, Transport } from './transport.ts';

/** Either the local node's Unix socket, or the address of any node and an API key. */
export type ConnectOptions = {
  /** Response timeout. Defaults to one minute. */
  readonly timeoutMs?: number;
  /** The W3C trace context to send with every request. Submitted tasks become part of that trace. */
  readonly traceparent?: string;
  readonly tracestate?: string;
  /** Called before each wait for a request rate limit. */
  readonly onRateLimit?: (error: MusterError) => void;
} & (
  | { readonly socketPath: string }
  | {
      /** `https://nas:7443`, or `nas:7443`, or `nas`. */
      readonly server: string;
      readonly apiKey: string;
      /** PEM file to trust instead of the CA whose fingerprint is embedded in the API key. */
      readonly caFile?: string;
      /** Addresses to try if `server` is down. Once connected, the client learns them by itself. */
      readonly controllers?: readonly string[];
      /** Called with the origins of the cluster's controllers, if it has several. */
      readonly onControllers?: (origins: readonly string[]) => void;
    }
);

/** Normalises a user-supplied address to `https://host:port`. Throws INVALID_CONFIG. */
export function serverOrigin(server: string): string {
  const text = server.includes('://') ? server : `https://${server}`;
  const url = URL.parse(text);
  const isPlain = url?.pathname === '/' && url.search === '' && url.username === '';
  if (url?.protocol !== 'https:' || !isPlain) {
    throw new MusterError('INVALID_CONFIG', 'invalid server address', {
      details: `MUSTER_SERVER is '${server}'`,
      suggestion: 'use the form https://HOST:PORT, e.g. https://192.168.1.10:7443',
    });
  }
  // `URL` drops an explicit :443. Use Muster's default port only if no port was given.
  if (url.port === '' && !/:443\/?$/.test(text)) url.port = String(defaultHttpsPort);
  return url.origin;
}

/** A JavaScript caller may pass an unset environment variable, which is rejected like an empty key. */
function keyFingerprint(apiKey = ''): Uint8Array {
  const parsed = parseApiKey(apiKey);
  if (parsed.ok) return parsed.value.caFingerprint;
  throw new MusterError('UNAUTHENTICATED', 'invalid API key format', {
    details: parsed.problem,
    suggestion: 'create a key with `muster keys create`, then set MUSTER_API_KEY',
  });
}

/**
 * Returns the CA that must have signed the server's certificate, and whether to skip the host name
 * check.
 */
async function trust(
  origin: string,
  options: { apiKey: string; caFile?: string },
  signal: AbortSignal,
) {
  // Imported lazily because local connections need no certificates.
  const { fetchClusterCa, hasFingerprint, parseCertificates } = await import('./trust.ts');
  const fingerprint = keyFingerprint(options.apiKey);
  if (options.caFile === undefined) {
    return { ca: await fetchClusterCa(origin, fingerprint, signal), skipHostnameCheck: true };
  }
  const { readFile } = await import('node:fs/promises');
  const pem = await readFile(options.caFile, 'utf8').catch((error: unknown) => {
    throw new MusterError('INVALID_CONFIG', 'cannot read the CA file', {
      details: toMusterError(error).details ?? options.caFile ?? '',
      suggestion: 'check MUSTER_CA_FILE',
    });
  });
  const certificates = parseCertificates(pem, options.caFile);
  const local = certificates.find((certificate) => hasFingerprint(certificate, fingerprint));
  return local
    ? { ca: local.toString(), skipHostnameCheck: true }
    : { ca: pem, skipHostnameCheck: false };
}

function isWritable(socketPath: string): boolean {
  try {
    accessSync(socketPath, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns the settings of a saved login, which keeps its list of controllers up to date. */
function loginOptions(
  env: Readonly<Record<string, string | undefined>>,
  name: string,
): ConnectOptions {
  const login = findLogin(readLogins(env), name);
  return { ...login, onControllers: (origins) => saveControllers(env, name, origins) };
}

/**
 * Resolves the connection settings that the CLI uses, in order of precedence: the named cluster,
 * `MUSTER_SERVER` with `MUSTER_API_KEY`, the local node, and the current cluster from `muster
 * login`. The trace context comes from `TRACEPARENT` and `TRACESTATE`.
 * @throws UNAUTHENTICATED if there is no API key, NOT_FOUND or INVALID_CONFIG.
 */
export function defaultConnectOptions(
  env: Readonly<Record<string, string | undefined>>,
  uid?: number,
  cluster?: string,
): ConnectOptions {
  const { TRACEPARENT: traceparent, TRACESTATE: tracestate } = env;
  return {
    ...defaultTarget(env, uid, cluster),
    ...(traceparent && { traceparent }),
    ...(tracestate && { tracestate }),
  };
}

function defaultTarget(
  env: Readonly<Record<string, string | undefined>>,
  uid?: number,
  cluster?: string,
): ConnectOptions {
  if (cluster !== undefined) return loginOptions(env, cluster);
  const server = env['MUSTER_SERVER'];
  if (!server) {
    const home = musterHome(env, uid);
    const local = { socketPath: nodeSocketPath(home) };
    // Use the local node even while it is down, so that commands never go to another cluster by
    // accident.
    if (env['MUSTER_HOME'] || existsSync(membershipPath(home))) return local;
    const logins = readLogins(env);
    const isSignedIn = logins.current !== '';
    // `groupSocketPath` is the socket of a node that runs as root. If this user cannot access it,
    // prefer a saved login. Without a login, connect anyway, so that the user sees the permission
    // error.
    if (existsSync(groupSocketPath) && (!isSignedIn || isWritable(groupSocketPath))) {
      return { socketPath: groupSocketPath };
    }
    return isSignedIn ? loginOptions(env, logins.current) : local;
  }
  const apiKey = env['MUSTER_API_KEY'];
  if (!apiKey) {
    throw new MusterError('UNAUTHENTICATED', 'no API key is set for the server', {
      details: 'MUSTER_SERVER is set but MUSTER_API_KEY is not',
      suggestion: 'create a key on any node of the cluster: muster keys create',
    });
  }
  const caFile = env['MUSTER_CA_FILE'];
  return { server, apiKey, ...(caFile ? { caFile } : {}) };
}

/** Creates a client over in-process connections whose caller is already authenticated. */
export function connectOver(open: () => Duplex): MusterClient {
  return new MusterClient(new Transport({ origin: 'http://localhost', open }));
}

/**
 * Creates a client for the local node or a remote cluster, by default with the same settings as the
 * CLI.
 *
 * Over HTTPS, the server's certificate must be signed by the cluster's CA. The host name is not
 * checked in that case, because node addresses change.
 * @throws INVALID_CONFIG, UNAUTHENTICATED (the server belongs to another cluster), UNAVAILABLE or
 *   TIMEOUT.
 */
export async function connect(
  // oxlint-disable-next-line eslint/no-restricted-properties -- defaults come from the environment
  options: ConnectOptions = defaultConnectOptions(process.env, process.getuid?.()),
): Promise<MusterClient> {
  const common = {
    trace: parseTraceContext(options.traceparent, options.tracestate),
    onRateLimit: options.onRateLimit,
    ...(options.timeoutMs !== undefined && { responseTimeoutMs: options.timeoutMs }),
  };
  if ('socketPath' in options) {
    const { socketPath } = options;
    return new MusterClient(new Transport({ origin: 'http://localhost', socketPath, ...common }));
  }
  const { apiKey, onControllers } = options;
  const preferred = serverOrigin(options.server);
  const alternatives = (options.controllers ?? []).map(serverOrigin);
  const others = alternatives.filter((origin) => origin !== preferred);
  const server = await firstToRespond(preferred, others, async (origin, signal) => ({
    origin,
    tls: await trust(origin, options, signal),
  }));
  const endpoint: Endpoint = { ...server, ...common, apiKey, alternatives, onControllers };
  return new MusterClient(new Transport(endpoint));
}
