/** Creates a new cluster: its CA, its cluster record, its first node and its first admin. */

import { lanNames } from '../../../../domain/cluster/certificates.ts';
import type {
  MakeCertificateRequest,
  NodeIdentity,
} from '../../../../domain/cluster/credentials.ts';
import type { ControllerAddress, JoinAnswer } from '../../../../domain/cluster/join-messages.ts';
import { cleanNodeName } from '../../../../domain/nodes/node-id.ts';
import type { ClusterRecord, NodeRecord } from '../../../../domain/nodes/node-record.ts';
import { nodeRoles } from '../../../../domain/nodes/node-roles.ts';
import { type UserRecord, userNameFor } from '../../../../domain/roles.ts';
import type { AuditRecord } from '../../../../domain/tasks/records.ts';
import { toHex } from '../../../../lib/bytes.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { addressText } from '../../../../lib/ip-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { LocalAddresses } from '../../../../lib/ports/network.ts';
import type { RandomSource } from '../../../../lib/ports/random.ts';
import { type Config, textOf } from '../../../../platform/config/model/config.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { Authority } from '../../identity/ports.ts';
import { unclaimedAddresses } from './admission.ts';

export const defaultDomain = 'muster.internal';

export interface CreateClusterDeps {
  readonly store: Store;
  readonly identity: NodeIdentity;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly makeRequest: MakeCertificateRequest;
  /** Creates the CA and stores its key. Called only if no cluster exists yet. */
  makeAuthority(clusterName: string, domain: string): Promise<Authority>;
}

export interface NewCluster {
  readonly name: string;
  /** The Unix account of the first admin, who is named after it. Without one, the name is `admin`. */
  readonly admin?: string;
  /** The cluster's DNS domain. Defaults to `muster.internal`, and cannot be changed later. */
  readonly domain?: string;
  /** DNS domain of the local network, if any. */
  readonly networkDomain?: string | null;
  /** Requested name of this node, before sanitising. */
  readonly nodeName: string;
  /** IP addresses of this machine. */
  readonly addresses: readonly string[];
  /** The `host:port` addresses of this node's control link and HTTPS listeners. */
  readonly link: string;
  readonly https: string;
  /**
   * A base64 Serf key, for gossip that is shared with other agents. Defaults to a new random key.
   */
  readonly gossipKey?: string | null;
}

const clusterNameMax = 64;
/**
 * Matches a lower-case DNS domain that is short enough for `<node name>.<domain>` to fit in 253
 * characters.
 */
const domainPattern =
  /^(?=.{1,189}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$/;

/**
 * Creates a cluster with this node as its first node, holding every role. Returns the membership,
 * which the caller must save; until then the call can safely be repeated. Rejects with
 * INVALID_ARGUMENT, or with CONFLICT if the store already has a cluster with other nodes.
 */
export async function createCluster(
  deps: CreateClusterDeps,
  options: NewCluster,
): Promise<JoinAnswer> {
  const { nodeId } = deps.identity;
  const { name, domain = defaultDomain } = options;
  checkNames(name, domain);
  const stored = await deps.store.documents('nodes');
  if (stored.some(({ id }) => id !== nodeId)) throw alreadyACluster();
  const authority = await deps.makeAuthority(name, domain);
  const request = await deps.makeRequest(deps.identity.tlsKeys);
  const nodeName = cleanNodeName(options.nodeName);
  const addresses = unclaimedAddresses(options.addresses, []);
  const names = lanNames(nodeName, options.networkDomain ?? null);
  const issued = await authority.issue(request.pem, {
    nodeId,
    name: nodeName,
    addresses,
    names,
    isController: true,
  });
  const now = deps.clock.wallNow();
  const cluster: ClusterRecord = {
    id: toHex(deps.random.bytes(16)),
    name,
    domain,
    createdAt: now,
    caFingerprint: authority.fingerprint,
  };
  const node: NodeRecord = {
    id: nodeId,
    name: nodeName,
    roles: nodeRoles,
    state: 'active',
    identityPublicKey: Buffer.from(deps.identity.publicKey).toString('base64'),
    certificateSerial: issued.serial,
    certificateNotAfter: issued.notAfter,
    certificateCa: authority.fingerprint,
    isCertificateUsed: false,
    addresses,
    joinedAt: now,
    removedAt: null,
    draining: false,
  };
  const admin: UserRecord = {
    name: userNameFor(options.admin ?? ''),
    role: 'admin',
    ...(options.admin && { unixAccount: options.admin }),
    createdAt: now,
    passwordChangedAt: now,
  };
  const audit: AuditRecord = {
    at: now,
    actor: 'root',
    action: 'cluster.create',
    subject: name,
    source: 'local',
    result: 'ok',
    details: cluster.id,
  };
  await deps.store.commit([
    { kind: 'document.put', collection: 'settings', id: 'cluster', body: cluster },
    { kind: 'document.put', collection: 'nodes', id: nodeId, body: node },
    { kind: 'document.put', collection: 'users', id: admin.name, body: admin },
    { kind: 'audit.append', audit },
  ]);
  const controller: ControllerAddress = {
    node_id: nodeId,
    link: options.link,
    https: options.https,
  };
  return {
    certificate_pem: issued.pem,
    ca_pem: authority.certificatePem,
    cluster: { id: cluster.id, name, domain },
    node: { id: nodeId, name: nodeName, roles: [...nodeRoles] },
    controllers: [controller],
    gossip_key: options.gossipKey ?? newGossipKey(deps.random),
  };
}

/** Derives the options for a new cluster from the local configuration and addresses. */
export function clusterOptionsFromConfig(config: Config, place: LocalAddresses): NewCluster {
  const [host = ''] = place.advertised();
  return {
    name: textOf(config, 'cluster'),
    nodeName: config.name.text ?? place.hostName,
    addresses: place.certifiable(),
    networkDomain: place.domain(),
    link: addressText({ host, port: Number(textOf(config, 'ports.link')) }),
    https: addressText({ host, port: Number(textOf(config, 'ports.https')) }),
    gossipKey: config['gossip.key'].text,
  };
}

/** Reads the cluster record. Returns undefined before `createCluster` has run. */
export async function readCluster(store: Store): Promise<ClusterRecord | undefined> {
  // Only `createCluster` writes this document.
  return (await store.document('settings', 'cluster')) as ClusterRecord | undefined;
}

function checkNames(name: string, domain: string): void {
  if (name.length > clusterNameMax || !/^[\p{L}\p{N}][\p{L}\p{N} ._-]*$/u.test(name)) {
    throw new MusterError('INVALID_ARGUMENT', 'invalid cluster name', {
      details: `use at most ${clusterNameMax} letters, digits, spaces and . _ -`,
    });
  }
  if (!domainPattern.test(domain)) {
    throw new MusterError('INVALID_ARGUMENT', 'invalid cluster domain', {
      details: `use lower-case DNS labels, such as ${defaultDomain}`,
    });
  }
}

function alreadyACluster(): MusterError {
  return new MusterError('CONFLICT', 'this store already holds a cluster', {
    details: 'the store contains records of other nodes',
    suggestion: 'restore the identity directory of this controller, or use an empty MUSTER_HOME',
  });
}

const gossipKeyBytes = 32;

/** Generates a base64 gossip encryption key. */
export function newGossipKey(random: RandomSource): string {
  return Buffer.from(random.bytes(gossipKeyBytes)).toString('base64');
}
