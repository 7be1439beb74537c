import { nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  listEndpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';

export const AuditRow = namedObject('AuditLine', {
  at: Time,
  actor: Type.String({ description: 'who, e.g. local or key:ci' }),
  action: Type.String({ description: 'e.g. node.approve' }),
  subject: Type.String({ description: 'what it was done to' }),
  source: Type.String({ description: 'address it came from, or local' }),
  result: Type.Enum(['ok', 'denied', 'failed']),
  details: nullable(Type.String()),
});
export type AuditView = Wire<typeof AuditRow>;

export const audit = defineEndpoints('audit', {
  list: listEndpoint({
    route: 'GET /audit',
    summary: 'Read the audit log, newest first',
    role: 'admin',
    output: refTo(AuditRow),
  }),
});
