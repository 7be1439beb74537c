/**
 * Signs and verifies controller sets. A node accepts a set from a node outside its own set only with
 * this proof, so a member without the CA key cannot claim the controller role.
 */
import { type KeyObject, sign, verify, X509Certificate } from 'node:crypto';
import { type ControllerSet, controllerSetOf } from '../../domain/cluster/controller-set.ts';
import type { NodeIdentity, TlsCredentials } from '../../domain/cluster/credentials.ts';
import type { ControllerAddress, JoinAnswer } from '../../domain/cluster/join-messages.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { matches } from '../../lib/validate.ts';
import { peerProtocols } from './model/peer-protocols.ts';
import { ProvedSet, setStatement } from './model/set-proof.ts';
import { Peers } from './peers.ts';

const responseBytesMax = 256 << 10;
const responseMsMax = 5000;

/** Returns the membership's controller set, signed with each of the CA keys (PEM). */
export function proveSet(membership: JoinAnswer, keys: readonly string[]): ProvedSet {
  const set = controllerSetOf(membership);
  const statement = Buffer.from(setStatement(membership.cluster.id, set));
  return {
    ...set,
    signatures: keys.map((key) => sign('sha256', statement, key).toString('base64')),
    links: (membership.former_cas ?? []).flatMap(({ link_pem: link }) => link ?? []),
  };
}

/**
 * Returns the set if it was signed by the membership's current CA or by a successor of that CA, and
 * otherwise null. A previous CA does not count, because it may have been replaced after a theft.
 */
export function verifiedSet(membership: JoinAnswer, proved: unknown): ControllerSet | null {
  if (!matches(ProvedSet, proved)) return null;
  const { generation, revision, controllers, signatures, links } = proved;
  const set = { generation, revision, controllers };
  const statement = Buffer.from(setStatement(membership.cluster.id, set));
  try {
    const key = newestCaKey(membership.ca_pem, links);
    const isValid = (text: string) => verify('sha256', statement, key, Buffer.from(text, 'base64'));
    return signatures.some(isValid) ? set : null;
  } catch {
    return null;
  }
}

function newestCaKey(caPem: string, links: readonly string[]): KeyObject {
  let key = new X509Certificate(caPem).publicKey;
  for (const link of links.toReversed().map((pem) => new X509Certificate(pem))) {
    // Accept only CA certificates, because the CA also signs node certificates, which must not extend
    // the chain.
    if (link.ca && link.verify(key)) key = link.publicKey;
  }
  return key;
}

interface FetchDeps {
  readonly clock: Clock;
  readonly identity: NodeIdentity;
  membership(this: void): JoinAnswer;
  credentials(this: void): TlsCredentials;
}

/** Requests the set from a node that claims to be the leader. Resolves with null on any failure. */
export async function fetchProvedSet(
  { clock, identity, membership, credentials }: FetchDeps,
  claimant: ControllerAddress,
): Promise<ControllerSet | null> {
  const peers = new Peers({ identity, credentials, controllers: () => [claimant] });
  const cancel = clock.after(responseMsMax, () => peers.close());
  try {
    const socket = await peers.dial(claimant.node_id, peerProtocols.controllerSet);
    let text = '';
    for await (const chunk of socket.setEncoding('utf8')) {
      text += String(chunk);
      if (text.length > responseBytesMax) return null;
    }
    return verifiedSet(membership(), JSON.parse(text));
  } catch {
    return null;
  } finally {
    cancel();
    peers.close();
  }
}
