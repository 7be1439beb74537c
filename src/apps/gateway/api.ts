/** API schema and endpoints for custom TLS certificates. */

import { SecretName } from '../../domain/tasks/spec.ts';
import { Count, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { gatewayLimits } from './limits.ts';

export const AccessLogEntry = namedObject('AccessLogEntry', {
  id: Type.String({ description: 'unique id of the entry' }),
  time: Time,
  node: Type.String({ description: 'node whose gateway received the request' }),
  service: Type.String(),
  address: Type.String({ description: 'client address' }),
  method: Type.String(),
  path: Type.String(),
  status: Type.Integer({ description: 'HTTP status; 0 if no response was sent' }),
  bytes: Count,
  duration_ms: Count,
});
export type AccessLogEntryView = Wire<typeof AccessLogEntry>;

/**
 * A custom certificate. The private key is sent only to gateways and is never returned by the API.
 */
export const Certificate = namedObject('Certificate', {
  name: Type.String(),
  hosts: Type.Array(Type.String(), {
    description: 'host names that the certificate covers; `*.` matches one label',
  }),
  issuer: Type.String(),
  valid_until: Time,
  changed_at: Time,
});
export type CertificateView = Wire<typeof Certificate>;

const pem = (description: string) =>
  Type.String({ minLength: 1, maxLength: gatewayLimits.customCertificateBytesMax, description });

export const certificates = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /certificates',
    summary: 'List custom certificates',
    role: 'viewer',
    output: Type.Array(refTo(Certificate)),
  }),
  set: endpoint({
    route: 'POST /certificates',
    summary: 'Create or replace a custom certificate',
    description:
      'Every gateway uses the certificate for new connections to its host names. Open connections are not affected. ' +
      'The private key cannot be read back.',
    role: 'admin',
    input: {
      name: { ...SecretName, description: 'name of the certificate' },
      certificate_pem: pem('the certificate, followed by its issuer chain'),
      key_pem: pem('the unencrypted private key'),
    },
    output: refTo(Certificate),
    audit: ({ name: subject }) => ({ action: 'certificate.set', subject }),
  }),
  remove: endpoint({
    route: 'DELETE /certificates/:id',
    summary: 'Remove a custom certificate, by name',
    role: 'admin',
    input: { id: Id },
    output: refTo(Certificate),
    audit: ({ id }) => ({ action: 'certificate.remove', subject: id }),
  }),
});
