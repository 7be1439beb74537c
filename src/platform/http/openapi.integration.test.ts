/** Tests that the OpenAPI document is valid and matches the responses of the API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Ajv2020 } from 'ajv/dist/2020.js';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { requestExamples } from './request-examples.ts';

interface Operation {
  readonly operationId?: string;
  readonly summary?: string;
  readonly description?: string;
  readonly tags?: readonly string[];
  readonly parameters?: readonly {
    readonly name: string;
    readonly in: string;
    readonly required?: boolean;
    readonly schema: object;
  }[];
  readonly requestBody?: {
    readonly content: Record<string, { readonly schema: object; readonly example?: object }>;
  };
  readonly responses: Record<
    string,
    { readonly description: string; readonly content?: Record<string, { readonly schema: object }> }
  >;
}

interface Document {
  readonly openapi: string;
  readonly info: { readonly title: string; readonly version: string };
  readonly paths: Record<string, Record<string, Operation>>;
  readonly components: {
    readonly schemas: Record<string, { readonly properties?: Record<string, object> }>;
    readonly securitySchemes: object;
  };
}

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const response = await client.call('GET', '/api/v1/openapi.json', { key });
// The tests below verify this shape.
const document = response.json as unknown as Document;

function* operations(): Generator<[label: string, path: string, operation: Operation]> {
  for (const [path, methods] of Object.entries(document.paths)) {
    for (const [method, operation] of Object.entries(methods)) {
      yield [`${method} ${path}`, path, operation];
    }
  }
}

/** Yields every `$ref` in the document. */
function* references(value: unknown): Generator<string> {
  if (typeof value !== 'object' || value === null) return;
  for (const [name, inner] of Object.entries(value)) {
    if (name === '$ref' && typeof inner === 'string') yield inner;
    else yield* references(inner);
  }
}

test('the document is OpenAPI 3.1 and has the Muster version', () => {
  assert.equal(document.openapi, '3.1.0');
  assert.deepEqual([document.info.title, document.info.version], ['Muster', '1.2.3']);
  assert.ok(Object.keys(document.paths).length > 25);
});

test('no inline schema would get the name of another schema in a generated client', () => {
  const { schemas } = document.components;
  const titleCase = (field: string) =>
    field.replace(/(?:^|_)(.)/g, (_, first: string) => first.toUpperCase());
  const collisions = Object.entries(schemas).flatMap(([name, { properties = {} }]) =>
    Object.entries(properties)
      .filter(([, schema]) => 'properties' in schema || 'enum' in schema)
      .map(([field]) => name + titleCase(field))
      .filter((derived) => derived in schemas),
  );
  assert.deepEqual(collisions, []);
});

test('every $ref resolves', () => {
  let count = 0;
  for (const reference of references(document)) {
    const name = /^#\/components\/schemas\/(.+)$/.exec(reference)?.[1];
    assert.ok(name !== undefined && name in document.components.schemas, reference);
    count += 1;
  }
  assert.ok(count > 50);
});

test('every operation has a summary, a required role, error responses and its path parameters', () => {
  for (const [label, path, operation] of operations()) {
    assert.ok((operation.summary ?? '').length > 5, label);
    assert.match(operation.description ?? '', /^(Requires|Public)/, label);
    assert.equal(operation.tags?.length, 1, label);
    const codes = Object.keys(operation.responses);
    assert.ok(
      codes.some((code) => code.startsWith('2') || code === '101'),
      label,
    );
    for (const code of ['4XX', '5XX']) {
      const schema = operation.responses[code]?.content?.['application/json']?.schema;
      assert.deepEqual(schema, { $ref: '#/components/schemas/Error' }, `${label} ${code}`);
    }
    const named = [...path.matchAll(/\{([^}]+)\}/g)].map(([, name]) => name).toSorted();
    const given = (operation.parameters ?? [])
      .filter((parameter) => parameter.in === 'path')
      .map(({ name, required }) => (required ? name : `optional ${name}`))
      .toSorted();
    assert.deepEqual(given, named, label);
    for (const name of given) assert.match(name, /^\w+$/, label);
  }
});

test('every schema is valid JSON Schema 2020-12, and responses match their schemas', async () => {
  const ajv = new Ajv2020({ strict: false });
  ajv.addSchema({ $id: 'api', components: document.components });
  for (const name of Object.keys(document.components.schemas)) {
    assert.ok(ajv.getSchema(`api#/components/schemas/${name}`), name);
  }
  const submitted = await client.call('POST', '/api/v1/tasks', {
    key,
    json: { command: ['x'], queue_if_unsatisfiable: true },
  });
  const { id } = submitted.json.data as TaskView;
  const cases: [path: string, url: string][] = [
    ['/api/v1/tasks', '/api/v1/tasks'],
    ['/api/v1/tasks/{id}', `/api/v1/tasks/${id}`],
    ['/api/v1/tasks/{id}/why', `/api/v1/tasks/${id}/why`],
    ['/api/v1/tasks/{id}/graph', `/api/v1/tasks/${id}/graph`],
    ['/api/v1/nodes/{id}/metrics', '/api/v1/nodes/first/metrics?range=7d'],
    ['/api/v1/status', '/api/v1/status'],
    ['/api/v1/cluster', '/api/v1/cluster'],
    ['/api/v1/nodes', '/api/v1/nodes'],
    ['/api/v1/nodes/{id}', '/api/v1/nodes/first'],
    ['/api/v1/nodes/{id}/metrics', '/api/v1/nodes/first/metrics'],
    ['/api/v1/gpus', '/api/v1/gpus'],
    ['/api/v1/members/search', '/api/v1/members/search'],
    ['/api/v1/keys', '/api/v1/keys'],
    ['/api/v1/audit', '/api/v1/audit'],
    ['/api/v1/alerts', '/api/v1/alerts'],
    ['/api/v1/alerts/rules', '/api/v1/alerts/rules'],
    ['/api/v1/alerts/channels', '/api/v1/alerts/channels'],
    ['/health', '/health'],
  ];
  for (const [path, url] of cases) {
    const schema =
      document.paths[path]?.['get']?.responses['200']?.content?.['application/json']?.schema;
    assert.ok(schema, path);
    const text = JSON.stringify(schema).replaceAll('"#/components', '"api#/components');
    const validate = ajv.compile(JSON.parse(text));
    const { json } = await client.call('GET', url, { key });
    assert.ok(validate(json), `${path}: ${ajv.errorsText(validate.errors)}`);
    assert.ok(!validate({ status: 'success' }), `${path} accepts an incomplete response`);
  }
  const failed = await client.call('GET', '/api/v1/tasks/none12', { key });
  const validateError = ajv.getSchema('api#/components/schemas/Error');
  assert.ok(validateError?.(failed.json));
});

test('every operation has a unique operationId', () => {
  const labels = new Map<string, string>();
  for (const [label, , { operationId = '' }] of operations()) {
    assert.match(operationId, /^[a-z]+[A-Z][A-Za-z0-9]*$/, label);
    assert.equal(labels.get(operationId), undefined, `${label} reuses ${operationId}`);
    labels.set(operationId, label);
  }
  assert.equal(labels.get('postTasksByIdCancel'), 'post /api/v1/tasks/{id}/cancel');
});

test('internal routes are not documented', () => {
  for (const [label, path, { tags = [] }] of operations()) {
    assert.ok(!path.startsWith('/internal/') && !tags.includes('internal'), label);
  }
});

test('the controller accepts every example request', async () => {
  const worker = new TestWorker(cluster, await cluster.join('nas'), {
    heartbeat_ms: 600_000,
    features: ['ports'],
  });
  let sent = 0;
  for (const [label, path, { requestBody }] of operations()) {
    const json = requestBody?.content['application/json']?.example;
    if (json === undefined) continue;
    const { status, text } = await client.call('POST', path, { key, json });
    assert.ok(status < 300, `${label}: ${text}`);
    sent += 1;
  }
  assert.equal(sent, Object.keys(requestExamples).length);
  await worker.http.close();
});
