/**
 * Creates a client for the local node or a remote cluster, and resolves the default connection
 * settings.
 */

import type { Duplex } from 'node:stream';
import type { LoginView } from '../cluster/accounts/api/logins.ts';
import { parseApiKey } from '../cluster/accounts/model/api-key.ts';
import { defaultHttpsPort, type JoinCode } from '../domain/cluster/join-code.ts';
import { toHex } from '../lib/bytes.ts';
import { musterHome, nodeSocketPath } from '../lib/data-directory.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { parseTraceContext } from '../lib/request-context.ts';
import { notSignedIn } from '../platform/http/api/caller.ts';
import { forLogin } from './errors.ts';
import type { ProxyEnv } from './http-connections.ts';
import {
  carriesCredentials,
  findLocalNode,
  type LocalNode,
  proxyOf,
  socketStateOf,
} from './local-node.ts';
import { findLogin, loginNameFor, readLogins, saveControllers } from './logins.ts';
import { MusterClient } from './muster-client.ts';
import { firstToRespond } from './servers.ts';
import { apiPath, type Endpoint, Transport } from './transport.ts';

/** Either the local node's Unix socket, or the address of any node and an API key. */
export type ConnectOptions = {
  /** Response timeout. Defaults to one minute. */
  readonly timeoutMs?: number;
  /** The W3C trace context to send with every request. Submitted tasks become part of that trace. */
  readonly traceparent?: string;
  readonly tracestate?: string;
  /** Called before each wait for a request rate limit. */
  readonly onRateLimit?: (error: MusterError) => void;
  /** Called every few seconds while a change waits for its preparations, such as the download of an image. */
  readonly onPreparing?: (progress: string) => void;
  /**
   * Makes uploads and downloads wait without a time limit if the controller becomes unavailable. Called
   * before each retry.
   */
  readonly onOutage?: (error: MusterError) => void;
  /** The local name of the login that the key comes from, for error messages. */
  readonly loginName?: string;
} & (
  | { readonly socketPath: string; readonly apiKey?: string }
  | {
      /** `https://nas:7443`, or `nas:7443`, or `nas`. */
      readonly server: string;
      readonly apiKey: string;
      /** PEM file to trust instead of the CA whose fingerprint is embedded in the API key. */
      readonly caFile?: string;
      readonly proxyEnv?: ProxyEnv | undefined;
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
  options: { apiKey: string; caFile?: string; proxyEnv?: ProxyEnv | undefined },
  signal: AbortSignal,
): Promise<NonNullable<Endpoint['tls']> & { readonly controllers?: readonly string[] }> {
  // Imported lazily because local connections need no certificates.
  const { fetchClusterCa, hasFingerprint, parseCertificates } = await import('./trust.ts');
  const fingerprint = keyFingerprint(options.apiKey);
  if (options.caFile === undefined) {
    return {
      ...(await fetchClusterCa(origin, fingerprint, signal, options.proxyEnv)),
      skipHostnameCheck: true,
    };
  }
  const { readFile } = await import('node:fs/promises');
  const { decodeText } = await import('../lib/text.ts');
  const bytes = await readFile(options.caFile).catch((error: unknown) => {
    throw new MusterError('INVALID_CONFIG', 'cannot read the CA file', {
      details: toMusterError(error).details ?? options.caFile ?? '',
      suggestion: 'check MUSTER_CA_FILE',
    });
  });
  const pem = decodeText(bytes, options.caFile);
  const certificates = parseCertificates(pem, options.caFile);
  const local = certificates.find((certificate) => hasFingerprint(certificate, fingerprint));
  return local
    ? { ca: local.toString(), skipHostnameCheck: true }
    : { ca: pem, skipHostnameCheck: false };
}

/** Returns the settings of a saved login, which keeps its list of controllers up to date. */
function loginOptions(
  env: Readonly<Record<string, string | undefined>>,
  name: string,
): ConnectOptions {
  const login = findLogin(readLogins(env), name);
  return {
    ...login,
    loginName: name,
    onControllers: (origins) => saveControllers(env, name, origins),
  };
}

/**
 * Resolves the connection settings that the CLI uses, in order of precedence: the named cluster,
 * `MUSTER_API_KEY`, the saved login, and the local node's socket.
 * The trace context comes from `TRACEPARENT` and `TRACESTATE`.
 * @throws UNAUTHENTICATED if there is no credential, NOT_FOUND or INVALID_CONFIG.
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
  const apiKey = env['MUSTER_API_KEY'];
  if (!server) return implicitTarget(env, uid, apiKey);
  if (!apiKey) {
    throw new MusterError('UNAUTHENTICATED', 'no API key is set for the server', {
      details: 'MUSTER_SERVER is set but MUSTER_API_KEY is not',
      suggestion: 'an admin can create one with: muster keys create',
    });
  }
  const caFile = env['MUSTER_CA_FILE'];
  return { server, apiKey, ...(caFile ? { caFile } : {}) };
}

/**
 * Returns the name of the login that commands use by default. The caller's own node selects the cluster even
 * while it is down, so that commands never go to another cluster by accident.
 */
export function defaultLoginName(
  env: Readonly<Record<string, string | undefined>>,
  node: LocalNode | null,
  logins = readLogins(env),
): string | undefined {
  const ofNode = node ? loginNameFor(logins, node.cluster.id) : undefined;
  if (ofNode !== undefined || node?.isOwn || env['MUSTER_HOME']) return ofNode;
  return logins.current === '' ? undefined : logins.current;
}

function implicitTarget(
  env: Readonly<Record<string, string | undefined>>,
  uid: number | undefined,
  key: string | undefined,
): ConnectOptions {
  const node = findLocalNode(env, uid);
  const logins = readLogins(env);
  const loginName = defaultLoginName(env, node, logins);
  const login = loginName === undefined ? null : { ...findLogin(logins, loginName), loginName };
  if (login && (!node || login.clusterId !== node.cluster.id)) {
    const { server, controllers = [] } = login;
    return key ? { server, controllers, apiKey: key } : loginOptions(env, login.loginName);
  }
  const credential = key
    ? { apiKey: key }
    : login && { apiKey: login.apiKey, loginName: login.loginName };
  if (node && credential && !carriesCredentials(node)) {
    // The node keeps these addresses up to date.
    return {
      ...credential,
      server: node.controllers[0] ?? '',
      controllers: node.controllers,
      proxyEnv: proxyOf(node, env),
    };
  }
  if (node && socketStateOf(node) === 'closed') throw notSignedIn();
  return { ...credential, socketPath: nodeSocketPath(musterHome(env, uid)) };
}

/** Exchanges a password for a login at a controller of the local node's cluster. */
export async function requestLogin(
  { controllers, ca_pem: ca, node_id: nodeId }: LocalNode,
  fields: { readonly user: string; readonly password: string; readonly device: string },
  proxyEnv: ProxyEnv | undefined,
): Promise<LoginView> {
  const { fingerprintOf } = await import('./trust.ts');
  const body = { ...fields, node_id: nodeId };
  return (await postForLogin(controllers, fingerprintOf(ca), apiPath('login'), body, proxyEnv))
    .login;
}

/** Exchanges an invitation for its login. `server` is the controller that this machine has reached. */
export async function redeemInvitation(
  { addresses, caFingerprint, codeId, secret }: JoinCode,
  device: string,
  node: Pick<LocalNode, 'ca_pem' | 'node_id'> | null = null,
) {
  const { fingerprintOf } = await import('./trust.ts');
  const isMember = node && toHex(fingerprintOf(node.ca_pem)).startsWith(toHex(caFingerprint));
  const body = {
    code_id: toHex(codeId),
    secret: toHex(secret),
    device,
    ...(isMember && { node_id: node.node_id }),
  };
  return await postForLogin(
    addresses.map(serverOrigin),
    caFingerprint,
    apiPath('join', 'login'),
    body,
  );
}

async function postForLogin(
  [first = '', ...others]: readonly string[],
  fingerprint: Uint8Array,
  path: string,
  body: object,
  proxyEnv?: ProxyEnv,
): Promise<{ readonly login: LoginView; readonly server: string }> {
  const { fetchClusterCa } = await import('./trust.ts');
  const endpoint = await firstToRespond(first, others, async (origin, signal) => ({
    origin,
    proxyEnv,
    tls: {
      ...(await fetchClusterCa(origin, fingerprint, signal, proxyEnv)),
      skipHostnameCheck: true,
    },
  }));
  const transport = new Transport(endpoint);
  try {
    return { login: await transport.post(path, body), server: endpoint.origin };
  } finally {
    transport.close();
  }
}

/** Creates a client over in-process connections whose caller is already authenticated. */
export function connectOver(open: () => Duplex): MusterClient {
  return new MusterClient(new Transport({ origin: 'http://localhost', open }));
}

/**
 * Creates a client for the local node or a remote cluster, by default with the same settings as the
 * CLI.
 *
 * Over HTTPS, the server must have a controller's certificate from the cluster's CA. The host name is not
 * checked, because node addresses change. The address of a worker only leads the client to the controllers.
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
    onPreparing: options.onPreparing,
    onOutage: options.onOutage,
    apiKey: options.apiKey,
    loginName: options.loginName,
    ...(options.timeoutMs !== undefined && { responseTimeoutMs: options.timeoutMs }),
  };
  if ('socketPath' in options) {
    const { socketPath } = options;
    return new MusterClient(new Transport({ origin: 'http://localhost', socketPath, ...common }));
  }
  const reach = ([preferred = '', ...others]: Iterable<string>) =>
    firstToRespond(preferred, others, async (origin, signal) => ({
      origin,
      proxyEnv: options.proxyEnv,
      tls: await trust(origin, options, signal),
    })).catch((error: unknown) => {
      throw forLogin(toMusterError(error), options.loginName);
    });
  const known = (options.controllers ?? []).map(serverOrigin);
  const first = await reach(new Set([serverOrigin(options.server), ...known]));
  const { controllers: named = [] } = first.tls;
  const [server, alternatives] = named.length > 0 ? [await reach(named), named] : [first, known];
  const { onControllers } = options;
  return new MusterClient(new Transport({ ...server, ...common, alternatives, onControllers }));
}
