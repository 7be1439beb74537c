/** API schema and endpoint for the records of one API request. */
import { LogLine } from '../../lib/log-line.ts';
import { RequestId } from '../../lib/request-context.ts';
import { nullable, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';

const RequestEntry = Type.Object({
  ...LogLine.properties,
  source: Type.Enum(['log', 'audit', 'event']),
  node: nullable(
    Type.String({ description: 'the node that logged the line, or that the event is about' }),
  ),
});
export type RequestEntryView = Wire<typeof RequestEntry>;

const RequestRecords = namedObject('RequestRecords', {
  entries: Type.Array(RequestEntry, { description: 'oldest first, by the clock of each node' }),
  warnings: Type.Array(Type.String(), { description: 'reasons why entries may be missing' }),
});
export type RequestRecordsView = Wire<typeof RequestRecords>;

export const requests = defineEndpoints('nodes', {
  logs: endpoint({
    route: 'GET /requests/:id/logs',
    summary: 'Find the log lines, audit entries and events of an API request',
    description: 'Searches the daemon log of every node. Only admins receive audit entries.',
    role: 'admin',
    input: { id: RequestId },
    output: refTo(RequestRecords),
  }),
});
