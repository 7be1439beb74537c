/** Schema and host name matching for certificates that do not come from the cluster CA. */

import { type Static, Type } from '../../../lib/schema.ts';
import { gatewayLimits } from '../limits.ts';

/** Maximum length of a DNS name. */
export const hostLengthMax = 253;

const pem = Type.String({ minLength: 1, maxLength: gatewayLimits.customCertificateBytesMax });

/** The uploaded and ACME certificates, each with its private key and the host names that it covers. */
export const CustomCertificates = Type.Object({
  certificates: Type.Array(
    Type.Object({
      hosts: Type.Array(Type.String({ maxLength: hostLengthMax }), {
        maxItems: gatewayLimits.customCertificateHostsMax,
      }),
      certificate_pem: pem,
      key_pem: pem,
    }),
    { maxItems: gatewayLimits.customCertificatesMax + gatewayLimits.domainsMax },
  ),
  /** The thumbprint of the ACME account key, with which a gateway responds to any HTTP-01 challenge. */
  acme_thumbprint: Type.Optional(Type.String({ maxLength: 64 })),
});
export type CustomCertificates = Static<typeof CustomCertificates>;

/**
 * Returns whether `host` matches one of `hosts`. The wildcard in `*.example.org` matches exactly
 * one label.
 */
export function coversHost(hosts: readonly string[], host: string): boolean {
  const name = host.toLowerCase().replace(/\.$/, '');
  return hosts.includes(name) || hosts.includes(name.replace(/^[^.]+/, '*'));
}
