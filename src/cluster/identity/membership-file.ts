import { createPrivateKey, X509Certificate } from 'node:crypto';
import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { membershipPath } from '../../lib/data-directory.ts';
import { MusterError } from '../../lib/errors.ts';
import { readPrivateFile, writePrivateFile } from '../../lib/system/private-files.ts';
import { matches } from '../../lib/validate.ts';
import { JoinAnswer } from '../enrolment/model/join-messages.ts';
import { snapshotPath } from '../gossip/snapshot-file.ts';
import { trustedCas } from '../pki/model/ca-rotation.ts';
import { readPeerCertificate } from '../pki/model/certificates.ts';
import { identityDirectory, openIdentity } from './identity-directory.ts';
import type { MachineMarks } from './model/machine-ids.ts';
import type { NodeIdentity } from './ports.ts';

/**
 * Keeps what makes this node a member, in one file, so that certificate, CA and gossip key always fit
 * together. Rejects with UNAUTHENTICATED, and keeps what was there, when it is not for this node.
 */
export async function saveMembership(
  home: string,
  identity: NodeIdentity,
  membership: JoinAnswer,
): Promise<void> {
  const problem = problemOf(membership, identity);
  if (problem !== null) {
    throw new MusterError('UNAUTHENTICATED', 'the controller sent a membership that is not ours', {
      details: problem,
      suggestion: 'join the cluster again: muster join',
    });
  }
  await writePrivateFile(membershipPath(home), `${JSON.stringify(membership, null, 1)}\n`);
}

/** Undefined while this node is no member of a cluster. Rejects with INVALID_CONFIG when damaged. */
export async function readMembership(
  home: string,
  identity: NodeIdentity,
): Promise<JoinAnswer | undefined> {
  const path = membershipPath(home);
  const text = await readPrivateFile(path);
  if (text === undefined) return undefined;
  const membership = parse(text);
  if (!matches(JoinAnswer, membership)) throw unusable(path, 'it is damaged');
  const problem = problemOf(membership, identity);
  if (problem !== null) throw unusable(path, problem);
  return membership;
}

/**
 * Who this machine is in its cluster; null when it is in none, or it may not be known: with the problem then.
 * Changes nothing.
 */
export async function readStanding(home: string, marks: MachineMarks) {
  const none = { standing: null, problem: null };
  try {
    // Opening an identity that is not there would make one.
    if (!(await isThere(identityDirectory(home)))) return none;
    const { identity } = await openIdentity(home, marks);
    const membership = await readMembership(home, identity);
    return membership === undefined ? none : { standing: { identity, membership }, problem: null };
  } catch (error) {
    return { standing: null, problem: error };
  }
}

/** Rejects when that may not be known. */
async function isThere(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return false;
    throw error;
  }
}

/** Deletes what made this machine a node: keys, certificate, gossip key, and what others left here. */
export async function forgetMembership(home: string): Promise<void> {
  const left = ['cache', 'memory'].map((name) => join(home, name));
  for (const path of [identityDirectory(home), snapshotPath(home), ...left]) {
    await rm(path, { recursive: true, force: true });
  }
}

/** Rejects with CONFLICT when a node of a cluster is in this data folder. */
export async function refuseMember(home: string): Promise<void> {
  if (!(await isThere(membershipPath(home)))) return;
  throw new MusterError('CONFLICT', 'this node is a member of a cluster already', {
    suggestion: 'start it with `muster up`, or give the new node another MUSTER_HOME',
  });
}

function unusable(path: string, problem: string): MusterError {
  return new MusterError('INVALID_CONFIG', 'the membership of this node cannot be used', {
    details: `${path}: ${problem}`,
    suggestion: 'bring the file back from a backup, or join the cluster again: muster join',
  });
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Whether it is valid now is not asked: a wrong clock must not make a node forget its cluster. */
function problemOf(membership: JoinAnswer, identity: NodeIdentity): string | null {
  try {
    const certificate = new X509Certificate(membership.certificate_pem);
    const named = readPeerCertificate(certificate.toLegacyObject());
    if (!named.ok) return named.problem;
    if (named.value.nodeId !== identity.nodeId) return 'the certificate names another node';
    if (membership.node.id !== identity.nodeId) return 'it names another node';
    if (!certificate.checkPrivateKey(createPrivateKey(identity.tlsKeyPem))) {
      return 'the certificate is for another key';
    }
    const isSigned = trustedCas(membership).some((pem) =>
      certificate.verify(new X509Certificate(pem).publicKey),
    );
    return isSigned ? null : 'the cluster CA did not sign it';
  } catch {
    return 'a certificate cannot be read';
  }
}
