import { limits } from '../../lib/limits.ts';
import { type Static, Type } from '../../lib/schema.ts';

/** Of a name in DNS. */
export const hostLengthMax = 253;

const pem = Type.String({ minLength: 1, maxLength: limits.ownCertificateBytesMax });

/** What people have brought to be shown for some names. */
export const OwnCertificates = Type.Object({
  certificates: Type.Array(
    Type.Object({
      hosts: Type.Array(Type.String({ maxLength: hostLengthMax }), {
        maxItems: limits.ownCertificateHostsMax,
      }),
      certificate_pem: pem,
      key_pem: pem,
    }),
    { maxItems: limits.ownCertificatesMax },
  ),
});
export type OwnCertificates = Static<typeof OwnCertificates>;

/** Is it one of these names? `*.example.org` stands for one label before the rest, and no more. */
export function coversHost(hosts: readonly string[], host: string): boolean {
  const name = host.toLowerCase().replace(/\.$/, '');
  return hosts.includes(name) || hosts.includes(name.replace(/^[^.]+/, '*'));
}
