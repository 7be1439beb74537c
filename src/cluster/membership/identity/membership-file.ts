/** Reads, validates and writes the membership file, which holds the node's cluster credentials. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { trustedCas } from '../../../domain/cluster/ca-rotation.ts';
import { readPeerCertificate } from '../../../domain/cluster/certificates.ts';
import { httpsAddressesOf } from '../../../domain/cluster/controller-set.ts';
import type { NodeIdentity } from '../../../domain/cluster/credentials.ts';
import { JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import { membershipPath, type NodeFile, nodeFilePath } from '../../../lib/data-directory.ts';
import { MusterError } from '../../../lib/errors.ts';
import {
  readPrivateFile,
  writePrivateFile,
  writePublicFile,
} from '../../../lib/system/private-files.ts';
import { matches } from '../../../lib/validate.ts';
import { snapshotPath } from '../gossip/snapshot-file.ts';
import { identityDirectory, openIdentity } from './identity-directory.ts';
import type { MachineIds } from './model/machine-ids.ts';

/**
 * Saves the membership as one file, so that the certificate, CA and gossip key always stay
 * consistent.
 * @throws UNAUTHENTICATED if it was not issued to this node. The existing file is then unchanged.
 */
export async function saveMembership(
  home: string,
  identity: NodeIdentity,
  membership: JoinAnswer,
): Promise<void> {
  const problem = validate(membership, identity);
  if (problem !== null) {
    throw new MusterError(
      'UNAUTHENTICATED',
      'the controller sent a membership that is not valid for this node',
      {
        details: problem,
        suggestion: 'join the cluster again: muster join',
      },
    );
  }
  await writePrivateFile(membershipPath(home), `${JSON.stringify(membership, null, 1)}\n`);
  await publishNodeFile(home, membership);
}

/** Writes the public part of the membership for the machine's clients, unless it is unchanged. */
export async function publishNodeFile(home: string, membership: JoinAnswer): Promise<void> {
  const { node, cluster } = membership;
  const addresses = membership.controllers
    .toSorted((a, b) => Number(b.node_id === node.id) - Number(a.node_id === node.id))
    .flatMap(({ node_id: id }) => httpsAddressesOf(membership, id));
  const content: NodeFile = {
    node_id: node.id,
    is_controller: node.roles.includes('controller'),
    is_outbound: membership.outbound !== undefined,
    cluster: { id: cluster.id, name: cluster.name },
    ca_pem: membership.ca_pem,
    controllers: [...new Set(addresses)].map((address) => `https://${address}`),
  };
  const path = nodeFilePath(home);
  const text = `${JSON.stringify(content, null, 1)}\n`;
  if (text !== (await readFile(path, 'utf8').catch(() => ''))) await writePublicFile(path, text);
}

/**
 * Returns undefined if this node has not joined a cluster. Rejects with INVALID_CONFIG if the file
 * is invalid.
 */
export async function readMembership(
  home: string,
  identity: NodeIdentity,
): Promise<JoinAnswer | undefined> {
  const path = membershipPath(home);
  const text = await readPrivateFile(path);
  if (text === undefined) return undefined;
  const membership = parse(text);
  if (!matches(JoinAnswer, membership)) throw unusable(path, 'the file is damaged');
  const problem = validate(membership, identity);
  if (problem !== null) throw unusable(path, problem);
  return membership;
}

/**
 * Reads the identity and membership without changing anything. `joined` is null if the machine is
 * not in a cluster or the files cannot be read. In the latter case, `problem` holds the error.
 */
export async function readMembershipStatus(home: string, machineIds: MachineIds) {
  const none = { joined: null, problem: null };
  try {
    // Check first, because `openIdentity` would create a missing identity.
    if (!(await exists(identityDirectory(home)))) return none;
    const { identity } = await openIdentity(home, machineIds);
    const membership = await readMembership(home, identity);
    return membership === undefined ? none : { joined: { identity, membership }, problem: null };
  } catch (error) {
    return { joined: null, problem: error };
  }
}

/** Whether a path exists. Rejects on errors other than ENOENT, such as a permission error. */
async function exists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return false;
    throw error;
  }
}

/**
 * Deletes the node's keys, certificate, gossip key and gossip snapshot, along with its cache, the
 * remote memory regions that it hosts, and the backups and alert channels that it holds.
 */
export async function forgetMembership(home: string): Promise<void> {
  const names = [
    'backups',
    'cache',
    'controller-watch.json',
    'image-cache',
    'memory',
    'replicas',
    'services',
  ];
  const dataPaths = names.map((name) => join(home, name));
  for (const path of [
    nodeFilePath(home),
    identityDirectory(home),
    snapshotPath(home),
    ...dataPaths,
  ]) {
    await rm(path, { recursive: true, force: true });
  }
}

/** Rejects with CONFLICT if the data directory already belongs to a cluster node. */
export async function assertNotJoined(home: string): Promise<void> {
  if (!(await exists(membershipPath(home)))) return;
  throw new MusterError('CONFLICT', 'this node is already a member of a cluster', {
    suggestion: 'start the node with `muster up`, or give the new node another MUSTER_HOME',
  });
}

function unusable(path: string, problem: string): MusterError {
  return new MusterError('INVALID_CONFIG', 'the membership of this node cannot be used', {
    details: `${path}: ${problem}`,
    suggestion: 'restore the file from a backup, or join the cluster again: muster join',
  });
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/**
 * Returns why a membership is invalid, or null. Ignores certificate expiry, so that a wrong clock
 * cannot invalidate the membership.
 */
function validate(membership: JoinAnswer, identity: NodeIdentity): string | null {
  try {
    const certificate = new X509Certificate(membership.certificate_pem);
    const named = readPeerCertificate(certificate.toLegacyObject());
    if (!named.ok) return named.problem;
    if (named.value.nodeId !== identity.nodeId) return 'the certificate names another node';
    if (membership.node.id !== identity.nodeId) return 'the membership record is for another node';
    if (!certificate.checkPrivateKey(createPrivateKey(identity.tlsKeys.daemon)))
      return 'the certificate is for another key';
    const isSigned = trustedCas(membership).some((pem) =>
      certificate.verify(new X509Certificate(pem).publicKey),
    );
    return isSigned ? null : 'the certificate is not signed by the cluster CA';
  } catch {
    return 'a certificate cannot be read';
  }
}
