import { limits } from '../lib/limits.ts';
import { Time, Type, type Wire } from '../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../platform/http/api/endpoint.ts';
import { SecretName } from '../tasks/model/spec.ts';

/** Never with its key: that is for gateways. */
export const Certificate = namedObject('Certificate', {
  name: Type.String(),
  hosts: Type.Array(Type.String(), {
    description: 'names that it covers; `*.` is any one label',
  }),
  issuer: Type.String(),
  valid_until: Time,
  changed_at: Time,
});
export type CertificateView = Wire<typeof Certificate>;

const pem = (description: string) =>
  Type.String({ minLength: 1, maxLength: limits.ownCertificateBytesMax, description });

export const certificates = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /certificates',
    summary: 'List the certificates that somebody brought for services',
    role: 'viewer',
    output: Type.Array(refTo(Certificate)),
  }),
  set: endpoint({
    route: 'POST /certificates',
    summary: 'Have gateways show a certificate of one’s own, or its next one',
    description:
      'From then on new connections to the names that it covers get it, on every node; those that are open go on. ' +
      'Nothing shows its key again.',
    role: 'admin',
    input: {
      name: SecretName,
      certificate_pem: pem('the certificate, followed by those of its issuers'),
      key_pem: pem('its private key, without a passphrase'),
    },
    output: refTo(Certificate),
    audit: ({ name: subject }) => ({ action: 'certificate.set', subject }),
  }),
  remove: endpoint({
    route: 'DELETE /certificates/:id',
    summary: 'Show a certificate no more, by its name',
    role: 'admin',
    input: { id: Id },
    output: refTo(Certificate),
    audit: ({ id }) => ({ action: 'certificate.remove', subject: id }),
  }),
});
