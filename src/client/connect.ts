import { accessSync, constants, existsSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { parseApiKey } from '../accounts/model/api-key.ts';
import { defaultHttpsPort } from '../cluster/enrolment/model/join-code.ts';
import {
  groupSocketPath,
  membershipPath,
  musterHome,
  nodeSocketPath,
} from '../lib/data-directory.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { findLogin, readLogins } from './logins.ts';
import { MusterClient } from './muster-client.ts';
import { type Endpoint, Transport } from './transport.ts';

/** The local node's socket, or any node of a cluster by its address and an API key. */
export type ConnectOptions = {
  /** How long an answer may take; default: a minute. */
  readonly timeoutMs?: number;
} & (
  | { readonly socketPath: string }
  | {
      /** `https://nas:7443`, or `nas:7443`, or `nas`. */
      readonly server: string;
      readonly apiKey: string;
      /** PEM file to trust instead of the CA whose fingerprint the key carries. */
      readonly caFile?: string;
    }
);

/** `https://host:port` of what people type. Throws INVALID_CONFIG. */
export function serverOrigin(server: string): string {
  const text = server.includes('://') ? server : `https://${server}`;
  const url = URL.parse(text);
  const isPlain = url?.pathname === '/' && url.search === '' && url.username === '';
  if (url?.protocol !== 'https:' || !isPlain) {
    throw new MusterError('INVALID_CONFIG', 'this is not the address of a node', {
      details: `MUSTER_SERVER is '${server}'`,
      suggestion: 'write https://HOST:PORT, e.g. https://192.168.1.10:7443',
    });
  }
  // URL drops https' own port; where none was written, a node's own is meant.
  if (url.port === '' && !/:443\/?$/.test(text)) url.port = String(defaultHttpsPort);
  return url.origin;
}

function keyFingerprint(apiKey: string): Uint8Array {
  const parsed = parseApiKey(apiKey);
  if (parsed.ok) return parsed.value.caFingerprint;
  throw new MusterError('UNAUTHENTICATED', 'this is not an API key', {
    details: parsed.problem,
    suggestion: 'make one with: muster keys create; then set MUSTER_API_KEY',
  });
}

/** What a server's certificate must be signed by, and whether its host name matters. */
async function trust(origin: string, options: { apiKey: string; caFile?: string }) {
  // Whoever asks the node here needs no certificates.
  const { fetchClusterCa, hasFingerprint, parseCertificates } = await import('./trust.ts');
  const fingerprint = keyFingerprint(options.apiKey);
  if (options.caFile === undefined) {
    return { ca: await fetchClusterCa(origin, fingerprint), anyHost: true };
  }
  const { readFile } = await import('node:fs/promises');
  const pem = await readFile(options.caFile, 'utf8').catch((error: unknown) => {
    throw new MusterError('INVALID_CONFIG', 'the file of the CA cannot be read', {
      details: toMusterError(error).details ?? options.caFile ?? '',
      suggestion: 'check MUSTER_CA_FILE',
    });
  });
  const certificates = parseCertificates(pem, options.caFile);
  const own = certificates.find((certificate) => hasFingerprint(certificate, fingerprint));
  return own ? { ca: own.toString(), anyHost: true } : { ca: pem, anyHost: false };
}

function isOpen(socketPath: string): boolean {
  try {
    accessSync(socketPath, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/**
 * What the command line goes by: the cluster that is named, `MUSTER_SERVER` with `MUSTER_API_KEY`, the node
 * here, or where there is none the cluster of `muster login`. Throws UNAUTHENTICATED when there is no key,
 * NOT_FOUND, INVALID_CONFIG.
 */
export function usualOptions(
  env: Readonly<Record<string, string | undefined>>,
  uid?: number,
  cluster?: string,
): ConnectOptions {
  if (cluster !== undefined) return findLogin(readLogins(env), cluster);
  const server = env['MUSTER_SERVER'];
  if (!server) {
    const home = musterHome(env, uid);
    const own = { socketPath: nodeSocketPath(home) };
    // Also while it is down: commands must not go elsewhere because of that.
    if (env['MUSTER_HOME'] || existsSync(membershipPath(home))) return own;
    const logins = readLogins(env);
    const isSignedIn = logins.current !== '';
    // Who may not use the node of root is told so, unless there is another way.
    if (existsSync(groupSocketPath) && (!isSignedIn || isOpen(groupSocketPath))) {
      return { socketPath: groupSocketPath };
    }
    return isSignedIn ? findLogin(logins, logins.current) : own;
  }
  const apiKey = env['MUSTER_API_KEY'];
  if (!apiKey) {
    throw new MusterError('UNAUTHENTICATED', 'there is no API key for the server', {
      details: 'MUSTER_SERVER is set, MUSTER_API_KEY is not',
      suggestion: 'make a key on a node of the cluster: muster keys create',
    });
  }
  const caFile = env['MUSTER_CA_FILE'];
  return { server, apiKey, ...(caFile ? { caFile } : {}) };
}

/** A client over connections that are made here, and on which it is known who calls. */
export function connectOver(open: () => Duplex): MusterClient {
  return new MusterClient(new Transport({ origin: 'http://localhost', open }));
}

/**
 * A client of the local node or of a cluster; by default as the command line finds it. Over HTTPS the
 * server must have a certificate of the cluster's CA; its host name is not compared then, because nodes are
 * reached by changing addresses.
 * Rejects with INVALID_CONFIG, UNAUTHENTICATED (another cluster), UNAVAILABLE, TIMEOUT.
 */
export async function connect(
  // oxlint-disable-next-line eslint/no-restricted-properties -- who says nothing means where it runs
  options: ConnectOptions = usualOptions(process.env, process.getuid?.()),
): Promise<MusterClient> {
  const patience = options.timeoutMs === undefined ? {} : { answerMs: options.timeoutMs };
  if ('socketPath' in options) {
    const { socketPath } = options;
    return new MusterClient(new Transport({ origin: 'http://localhost', socketPath, ...patience }));
  }
  const origin = serverOrigin(options.server);
  const endpoint: Endpoint = {
    origin,
    ...patience,
    apiKey: options.apiKey,
    tls: await trust(origin, options),
  };
  return new MusterClient(new Transport(endpoint));
}
