import { limits } from '../lib/limits.ts';
import { Time, Type, type Wire } from '../lib/schema.ts';
import { Id, namedObject, refTo, verb, verbsOf } from '../platform/http/api/endpoint.ts';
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

export const certificates = verbsOf('services', {
  list: verb({
    at: 'GET /certificates',
    does: 'List the certificates that somebody brought for services',
    needs: 'viewer',
    gives: Type.Array(refTo(Certificate)),
  }),
  set: verb({
    at: 'POST /certificates',
    does: 'Have gateways show a certificate of one’s own, or its next one',
    more:
      'From then on new connections to the names that it covers get it, on every node; those that are open go on. ' +
      'Nothing shows its key again.',
    needs: 'admin',
    takes: {
      name: SecretName,
      certificate_pem: pem('the certificate, followed by those of its issuers'),
      key_pem: pem('its private key, without a passphrase'),
    },
    gives: refTo(Certificate),
    audit: ({ name: subject }) => ({ action: 'certificate.set', subject }),
  }),
  remove: verb({
    at: 'DELETE /certificates/:id',
    does: 'Show a certificate no more, by its name',
    needs: 'admin',
    takes: { id: Id },
    gives: refTo(Certificate),
    audit: ({ id }) => ({ action: 'certificate.remove', subject: id }),
  }),
});
