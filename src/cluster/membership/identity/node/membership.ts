/**
 * The node's in-memory membership, and the TLS credentials and controller addresses derived from
 * it.
 */

import { X509Certificate } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { trustedCas } from '../../../../domain/cluster/ca-rotation.ts';
import type { Validity } from '../../../../domain/cluster/certificates.ts';
import type {
  KeyPurpose,
  NodeIdentity,
  TlsCredentials,
} from '../../../../domain/cluster/credentials.ts';
import { codeAddressesMax } from '../../../../domain/cluster/join-code.ts';
import type { ControllerAddress, JoinAnswer } from '../../../../domain/cluster/join-messages.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import { addressText, withDefaultPort } from '../../../../lib/ip-address.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import { listOf } from '../../../../platform/config/model/config.ts';
import type { NodeContext } from '../../../../platform/node/context.ts';

/**
 * Holds the current membership and persists changes to it.
 * @param save Resolves once the membership is on disk.
 */
export function createMembershipState(
  identity: NodeIdentity,
  joined: JoinAnswer,
  save: (membership: JoinAnswer) => Promise<void>,
  log: Log,
): Pick<NodeContext, 'membership' | 'credentials' | 'changeMembership'> {
  let current = joined;
  let saving: Promise<void> = Promise.resolve();
  // Each request to a controller needs the credentials, and deriving them parses every certificate.
  const derived = new WeakMap<JoinAnswer, Map<KeyPurpose, TlsCredentials>>();
  return {
    membership: () => current,
    credentials: (purpose = 'daemon') =>
      derived
        .getOrInsertComputed(current, () => new Map())
        .getOrInsertComputed(purpose, () => credentialsOf(identity, current, purpose)),
    // Changes run sequentially, and each takes effect only after it is saved, with one exception below.
    changeMembership(change) {
      saving = saving.then(async () => {
        const next = change(current);
        if (isDeepStrictEqual(next, current)) return;
        try {
          await save(next);
          current = next;
        } catch (error) {
          const problem = toMusterError(error).message;
          log.error('cannot save the updated cluster membership', { problem });
          // The controller sends each change of these lists only once, and a full disk must not keep a
          // removed node trusted. After a restart, the node reports its old lists and gets the current ones.
          const { removed_nodes = [], untrusted_nodes = [] } = next;
          current = { ...current, removed_nodes, untrusted_nodes };
        }
      });
      return saving;
    },
  };
}

/**
 * Records the address of this node's controller, which startup checks to detect a running clone.
 */
export async function saveControllerAddress(
  { changeMembership }: Pick<NodeContext, 'changeMembership'>,
  own: ControllerAddress,
): Promise<void> {
  await changeMembership(({ controllers, ...others }) => ({
    ...others,
    controllers: controllers.map((each) =>
      each.node_id === own.node_id ? { ...each, ...own } : each,
    ),
  }));
}

/** Returns the addresses at which this node is, or would be, a controller. */
export function controllerAddressOf({
  config,
  identity,
  localAddresses,
  ports,
}: Pick<NodeContext, 'config' | 'identity' | 'localAddresses' | 'ports'>): ControllerAddress {
  const [host = '', ...hosts] = localAddresses.advertised();
  const all = [host, ...listOf(config, 'advertise'), ...hosts];
  const [, ...others] = new Set(all.map((each) => withDefaultPort(each, ports.https)));
  return {
    node_id: identity.nodeId,
    link: addressText({ host, port: ports.link }),
    https: addressText({ host, port: ports.https }),
    gossip: addressText({ host, port: ports.gossip }),
    other_https: others.slice(0, codeAddressesMax - 1),
  };
}

/**
 * Returns the local address from which the node joined, which the others can reach, as a list of at most one.
 * It is empty for a controller, whose first address is published.
 */
export function joinAddressOf({
  localAddresses,
  membership,
}: Pick<NodeContext, 'localAddresses' | 'membership'>): readonly string[] {
  const { node, joined_from: from } = membership();
  if (node.roles.includes('controller')) return [];
  return localAddresses.advertised().filter((address) => address === from);
}

/** Derives the certificates that one of a node's processes presents, and the CAs that it trusts. */
export function credentialsOf(
  { tlsKeys }: Pick<NodeIdentity, 'tlsKeys'>,
  membership: JoinAnswer,
  purpose: KeyPurpose = 'daemon',
): TlsCredentials {
  const { removed_nodes: removedNodes = [], untrusted_nodes: untrustedNodes = [] } = membership;
  return {
    keyPem: tlsKeys[purpose],
    ...chainOf(certificatesOf(membership.certificate_pem, purpose), membership),
    removedNodes,
    untrustedNodes,
  };
}

/** Selects the certificates to present, given the CAs that the cluster trusts. */
export function chainOf(
  { own, links }: ReturnType<typeof certificatesOf>,
  membership: JoinAnswer,
): Pick<TlsCredentials, 'certificatePem' | 'caPem' | 'named'> {
  const cas = trustedCas(membership);
  const [first = '', last = first] = own;
  // If no previous CA is trusted, stop sending the cross-certificates that chain to one. The
  // previous CA then stops working for all clients at the same time.
  if (cas.length === 1) return { certificatePem: last, caPem: cas.join('\n') };
  const known = namesIn(first);
  const names = namesIn(last).filter((name) => !known.includes(name));
  return {
    certificatePem: [first, ...links].join(''),
    caPem: cas.join('\n'),
    ...(names.length > 0 && { named: { certificatePem: last, names } }),
  };
}

/**
 * Splits a PEM bundle into the leaf certificates of one process (`own`) and CA cross-certificates
 * (`links`). A second leaf exists if the node has names that a previous CA may not certify. The
 * leaves of a service name no process, and are always in `own`.
 */
export function certificatesOf(
  pem: string,
  purpose: KeyPurpose = 'daemon',
): {
  readonly own: readonly string[];
  readonly links: readonly string[];
} {
  const own: string[] = [];
  const links: string[] = [];
  for (const each of pemsIn(pem)) {
    const certificate = new X509Certificate(each);
    if (certificate.ca) links.push(each);
    else if ((purposeOf(certificate) ?? purpose) === purpose) own.push(each);
  }
  return { own, links };
}

function purposeOf({ subject }: X509Certificate): string | undefined {
  return /^OU=(.*)$/m.exec(subject)?.[1];
}

/** Splits PEM text into its certificates. */
export function pemsIn(text: string): readonly string[] {
  return text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g) ?? [];
}

/** Whether one of the CAs, given in PEM, signed the certificate. */
export function isSignedBy(certificate: X509Certificate, cas: readonly string[]): boolean {
  return cas.some((pem) => certificate.verify(new X509Certificate(pem).publicKey));
}

/** The object identifier of the extended key usage `serverAuth` (RFC 5280, 4.2.1.12). */
const serverAuth = '1.3.6.1.5.5.7.3.1';

/** Whether the certificate was issued to an untrusted node, so that TLS clients reject it. */
export function isClientOnly(certificate: X509Certificate): boolean {
  return !certificate.keyUsage.includes(serverAuth);
}

function namesIn(pem: string): readonly string[] {
  const { subjectAltName = '' } = new X509Certificate(pem);
  return [...subjectAltName.matchAll(/DNS:([^,]+)/g)].map(([, name = '']) => name);
}

/** The validity period of a PEM certificate. */
export function validityOf(certificatePem: string): Validity {
  const { validFrom, validTo } = new X509Certificate(certificatePem);
  return { notBefore: Date.parse(validFrom), notAfter: Date.parse(validTo) };
}

/**
 * Lists the controller addresses to try: for each controller, its current address from gossip, then
 * its last recorded one. Gossip supplies only addresses. It never decides which nodes are
 * controllers, because any node can set arbitrary tags.
 */
export function controllerCandidates(
  known: readonly ControllerAddress[],
  findControllerAddress: (nodeId: string) => ControllerAddress | undefined,
): readonly ControllerAddress[] {
  return known.flatMap((controller) => {
    const observed = findControllerAddress(controller.node_id);
    if (observed === undefined) return [controller];
    const hasMoved = observed.link !== controller.link || observed.https !== controller.https;
    return hasMoved ? [observed, controller] : [controller];
  });
}
