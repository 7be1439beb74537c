/** An OTLP/HTTP receiver for tests. It decodes with protobufjs, independently of the product's encoder. */
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import protobuf from 'protobufjs';

/** The fields that tests check, with the numbers that the OTLP specification gives them. */
const { root } = protobuf.parse(`
  syntax = "proto3";
  message Value { oneof value { string text = 1; bool flag = 2; int64 integer = 3; double real = 4; } }
  message Attribute { string key = 1; Value value = 2; }
  message Resource { repeated Attribute attributes = 1; }
  message Status { string message = 2; int32 code = 3; }
  message Span {
    bytes trace = 1; bytes id = 2; bytes parent = 4; string name = 5; fixed64 start = 7; fixed64 end = 8;
    repeated Attribute attributes = 9; Status status = 15;
  }
  message Log { fixed64 time = 1; string level = 3; Value body = 5; repeated Attribute attributes = 6; }
  message SpanScope { repeated Span records = 2; }
  message LogScope { repeated Log records = 2; }
  message SpanGroup { Resource resource = 1; repeated SpanScope scopes = 2; }
  message LogGroup { Resource resource = 1; repeated LogScope scopes = 2; }
  message traces { repeated SpanGroup groups = 1; }
  message logs { repeated LogGroup groups = 1; }
`);

/** The attributes of a record and of its resource. */
type Attributes = Readonly<Record<string, unknown>>;

interface ReceivedSpan {
  readonly name: string;
  readonly traceId: string;
  readonly id: string;
  readonly parentId: string;
  readonly startMs: number;
  readonly endMs: number;
  readonly isError: boolean;
  readonly attributes: Attributes;
}

interface ReceivedLog {
  readonly body: string;
  readonly level: string;
  readonly attributes: Attributes;
}

export async function startOtlpReceiver(host: string) {
  const state = {
    spans: [] as ReceivedSpan[],
    logs: [] as ReceivedLog[],
    /** The headers of each request. */
    requests: [] as IncomingHttpHeaders[],
    /** The status of the next responses. Records are kept only if it is 200. */
    status: 200,
  };
  const hex = (bytes: number[] = []) => Buffer.from(bytes).toString('hex');
  const plain = (attributes: { key: string; value: object }[] = []) =>
    Object.fromEntries(attributes.map(({ key, value }) => [key, Object.values(value)[0]]));
  const server = createServer(async (request, response) => {
    const body = await buffer(request).catch(() => Buffer.alloc(0));
    const type = root.lookupType(request.url?.replace('/v1/', '') ?? '');
    const { groups = [] } =
      state.status === 200 ? type.toObject(type.decode(body), { longs: Number, bytes: Array }) : {};
    for (const { resource, scopes } of groups) {
      for (const record of [scopes].flat().flatMap((scope) => scope.records)) {
        const attributes = { ...plain(resource.attributes), ...plain(record.attributes) };
        if (type.name === 'logs') {
          state.logs.push({ body: record.body.text, level: record.level ?? '', attributes });
          continue;
        }
        state.spans.push({
          attributes,
          name: record.name,
          traceId: hex(record.trace),
          id: hex(record.id),
          parentId: hex(record.parent),
          startMs: Math.round(record.start / 1e6),
          endMs: Math.round(record.end / 1e6),
          isError: record.status.code === 2,
        });
      }
    }
    state.requests.push(request.headers);
    response.writeHead(state.status).end();
  });
  await once(server.listen(0, host), 'listening');
  return Object.assign(state, {
    url: `http://${host}:${(server.address() as AddressInfo).port}`,
    stop() {
      server.close();
      server.closeAllConnections();
    },
  });
}
