import { X509Certificate } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { NodeContext } from '../../../daemon/node/context.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { ControllerAddress, JoinAnswer } from '../../enrolment/model/join-messages.ts';
import { trustedCas } from '../../pki/model/ca-rotation.ts';
import type { Validity } from '../../pki/model/certificates.ts';
import type { NodeIdentity, TlsCredentials } from '../ports.ts';

/**
 * What makes this node a member of its cluster, as it changes.
 * @param save resolves once it is on the disk
 */
export function ownMembership(
  identity: NodeIdentity,
  joined: JoinAnswer,
  save: (membership: JoinAnswer) => Promise<void>,
  log: Log,
): Pick<NodeContext, 'membership' | 'credentials' | 'changeMembership'> {
  let current = joined;
  let saving: Promise<void> = Promise.resolve();
  return {
    membership: () => current,
    credentials: () => credentialsOf(identity, current),
    // One change after the other; each is on the disk before it counts.
    changeMembership(change) {
      saving = saving.then(async () => {
        const next = change(current);
        if (isDeepStrictEqual(next, current)) return;
        try {
          await save(next);
          current = next;
        } catch (error) {
          const problem = toMusterError(error).message;
          log.error('what changed in the cluster cannot be kept', { problem });
        }
      });
      return saving;
    },
  };
}

/** Where this controller is: a copy of its data must not be started beside it. */
export async function keepOwnAddress(
  { changeMembership }: Pick<NodeContext, 'changeMembership'>,
  own: ControllerAddress,
): Promise<void> {
  await changeMembership(({ controllers, ...others }) => ({
    ...others,
    controllers: controllers.map((each) => (each.node_id === own.node_id ? own : each)),
  }));
}

/** What a member shows at its doors and whom it trusts there. */
export function credentialsOf(
  { tlsKeyPem: keyPem }: Pick<NodeIdentity, 'tlsKeyPem'>,
  membership: JoinAnswer,
): TlsCredentials {
  const cas = trustedCas(membership);
  const { removed_nodes: removedNodes = [] } = membership;
  const { own, links } = certificatesOf(membership.certificate_pem);
  const [first = '', last = first] = own;
  // What leads from it to an earlier CA goes along only while that CA is trusted, so that all clients
  // notice the end of it together.
  if (cas.length === 1) {
    return { keyPem, certificatePem: last, caPem: cas.join('\n'), removedNodes };
  }
  const known = namesIn(first);
  const names = namesIn(last).filter((name) => !known.includes(name));
  return {
    keyPem,
    certificatePem: [first, ...links].join(''),
    caPem: cas.join('\n'),
    removedNodes,
    ...(names.length > 0 && { named: { certificatePem: last, names } }),
  };
}

/** The certificates of a node: one, or a second with names that an earlier CA may not vouch for. */
export function certificatesOf(pem: string): {
  readonly own: readonly string[];
  readonly links: readonly string[];
} {
  const all = pemsIn(pem);
  const isLink = all.map((each) => new X509Certificate(each).ca);
  return { own: all.filter((_, at) => !isLink[at]), links: all.filter((_, at) => isLink[at]) };
}

/** The certificates in a text, one by one. */
export function pemsIn(text: string): readonly string[] {
  return text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/g) ?? [];
}

/** @param cas in PEM */
export function isSignedBy(certificate: X509Certificate, cas: readonly string[]): boolean {
  return cas.some((pem) => certificate.verify(new X509Certificate(pem).publicKey));
}

function namesIn(pem: string): readonly string[] {
  const { subjectAltName = '' } = new X509Certificate(pem);
  return [...subjectAltName.matchAll(/DNS:([^,]+)/g)].map(([, name = '']) => name);
}

/** From when until when a certificate, in PEM, holds. */
export function validityOf(certificatePem: string): Validity {
  const { validFrom, validTo } = new X509Certificate(certificatePem);
  return { notBefore: Date.parse(validFrom), notAfter: Date.parse(validTo) };
}

/**
 * Where the controllers of the cluster may be, the likeliest first: where gossip hears them now, then
 * where they were when this node was told last. Gossip only says where a controller is; who is one it
 * must not say, since every member can write what it likes into its tags.
 */
export function controllersNow(
  known: readonly ControllerAddress[],
  whereIs: (nodeId: string) => ControllerAddress | undefined,
): readonly ControllerAddress[] {
  return known.flatMap((controller) => {
    const heard = whereIs(controller.node_id);
    if (heard === undefined) return [controller];
    const hasMoved = heard.link !== controller.link || heard.https !== controller.https;
    return hasMoved ? [heard, controller] : [controller];
  });
}
