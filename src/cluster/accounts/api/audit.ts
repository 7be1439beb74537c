/** API schema and endpoint for the audit log. */
import { nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  listEndpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

export const AuditRow = namedObject('AuditEntry', {
  at: Time,
  actor: Type.String({ description: 'the caller, e.g. root, user:anna or key:ci' }),
  action: Type.String({ description: 'e.g. node.approve' }),
  subject: Type.String({ description: 'the target of the action' }),
  source: Type.String({ description: 'source address of the request, or local' }),
  result: Type.Enum(['ok', 'denied', 'failed']),
  details: nullable(Type.String()),
  request_id: nullable(Type.String({ description: 'the API request that caused the entry' })),
});
export type AuditView = Wire<typeof AuditRow>;

export const audit = defineEndpoints('audit', {
  list: listEndpoint({
    route: 'GET /audit',
    summary: 'List audit log entries, newest first',
    role: 'admin',
    output: refTo(AuditRow),
  }),
});
