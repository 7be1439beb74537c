import { toHex } from '../../../lib/bytes.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Whereabouts } from '../../../lib/ports/network.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { AuditRecord } from '../../../tasks/model/records.ts';
import { addressText } from '../../gossip/model/swim/address.ts';
import { cleanNodeName } from '../../identity/model/node-id.ts';
import {
  type ClusterRecord,
  type NodeRecord,
  nodeRoles,
} from '../../identity/model/node-record.ts';
import type { Authority, MakeCertificateRequest, NodeIdentity } from '../../identity/ports.ts';
import { lanNames } from '../../pki/model/certificates.ts';
import type { ControllerAddress, JoinAnswer } from '../model/join-messages.ts';
import { ownAddresses } from './admission.ts';

export const defaultDomain = 'muster.internal';

export interface CreateClusterDeps {
  readonly store: Store;
  readonly identity: NodeIdentity;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly makeRequest: MakeCertificateRequest;
  /** Makes the CA and keeps its key. Called only when there is no cluster yet. */
  makeAuthority(clusterName: string, domain: string): Promise<Authority>;
}

export interface NewCluster {
  readonly name: string;
  /** Default `muster.internal`; cannot be changed later. */
  readonly domain?: string;
  /** What the network around calls itself; default: nothing. */
  readonly networkDomain?: string | null;
  /** What this machine calls itself; it is cleaned. */
  readonly nodeName: string;
  /** IP addresses of this machine. */
  readonly addresses: readonly string[];
  /** `host:port` where other nodes reach this one. */
  readonly link: string;
  readonly https: string;
  /** A key of Serf in base64, which the cluster shares with others; default: a new one of its own. */
  readonly gossipKey?: string | null;
}

const clusterNameMax = 64;
/** Lower-case labels; short enough that a node's name and a dot fit in front (253 in all). */
const domainPattern =
  /^(?=.{1,189}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$/;

/**
 * Makes this node the first of a new cluster, with every role. Resolves with its membership, which the
 * caller saves: until then it can be repeated. Rejects with INVALID_ARGUMENT, or with CONFLICT when the
 * store already has a cluster with other nodes.
 */
export async function createCluster(
  deps: CreateClusterDeps,
  wanted: NewCluster,
): Promise<JoinAnswer> {
  const { nodeId } = deps.identity;
  const { name, domain = defaultDomain } = wanted;
  checkNames(name, domain);
  const stored = await deps.store.documents('nodes');
  if (stored.some(({ id }) => id !== nodeId)) throw alreadyACluster();
  const authority = await deps.makeAuthority(name, domain);
  const request = await deps.makeRequest(deps.identity.tlsKeyPem);
  const nodeName = cleanNodeName(wanted.nodeName);
  const addresses = ownAddresses(wanted.addresses, []);
  const names = lanNames(nodeName, wanted.networkDomain ?? null);
  const issued = await authority.issue(request.pem, { nodeId, name: nodeName, addresses, names });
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
    localRole: 'admin',
  };
  const audit: AuditRecord = {
    at: now,
    actor: 'local',
    action: 'cluster.create',
    subject: name,
    source: 'local',
    result: 'ok',
    details: cluster.id,
  };
  await deps.store.commit([
    { kind: 'document.put', collection: 'settings', id: 'cluster', body: cluster },
    { kind: 'document.put', collection: 'nodes', id: nodeId, body: node },
    { kind: 'audit.append', audit },
  ]);
  const controller: ControllerAddress = { node_id: nodeId, link: wanted.link, https: wanted.https };
  return {
    certificate_pem: issued.pem,
    ca_pem: authority.certificatePem,
    cluster: { id: cluster.id, name, domain },
    node: { id: nodeId, name: nodeName, roles: [...nodeRoles] },
    controllers: [controller],
    gossip_key: wanted.gossipKey ?? newGossipKey(deps.random),
  };
}

/** What the settings of this machine want the first node and its cluster to be. */
export function wantedCluster(config: Config, place: Whereabouts): NewCluster {
  const [host = ''] = place.advertised();
  return {
    name: textOf(config, 'cluster'),
    nodeName: config.name.text ?? place.hostName,
    addresses: place.vouchable(),
    networkDomain: place.domain(),
    link: addressText({ host, port: Number(textOf(config, 'ports.link')) }),
    https: addressText({ host, port: Number(textOf(config, 'ports.https')) }),
    gossipKey: config['gossip.key'].text,
  };
}

/** The cluster that this store holds; undefined before `createCluster`. */
export async function readCluster(store: Store): Promise<ClusterRecord | undefined> {
  // Only `createCluster` writes this document.
  return (await store.document('settings', 'cluster')) as ClusterRecord | undefined;
}

function checkNames(name: string, domain: string): void {
  if (name.length > clusterNameMax || !/^[\p{L}\p{N}][\p{L}\p{N} ._-]*$/u.test(name)) {
    throw new MusterError('INVALID_ARGUMENT', 'this cannot be the name of a cluster', {
      details: `letters, digits, space, . _ - and at most ${clusterNameMax} characters`,
    });
  }
  if (!domainPattern.test(domain)) {
    throw new MusterError('INVALID_ARGUMENT', 'this cannot be the domain of a cluster', {
      details: `lower-case DNS labels, e.g. ${defaultDomain}`,
    });
  }
}

function alreadyACluster(): MusterError {
  return new MusterError('CONFLICT', 'this store already holds a cluster', {
    details: 'there are other nodes in it',
    suggestion: 'bring back the identity folder of this controller, or use an empty MUSTER_HOME',
  });
}

const gossipKeyBytes = 32;

/** A key for the gossip of a cluster, base64. */
export function newGossipKey(random: RandomSource): string {
  return Buffer.from(random.bytes(gossipKeyBytes)).toString('base64');
}
