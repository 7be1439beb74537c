/** Tests of how the API reference renders schemas. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { shapeOf } from './pages.ts';

test('a schema is rendered as a type, with links to named schemas', () => {
  const schema = {
    properties: {
      name: { type: ['string', 'null'], description: 'a <label>' },
      state: { enum: ['on', 'off'] },
      spec: { $ref: '#/components/schemas/Spec' },
      env: { additionalProperties: { type: 'string' } },
      list: { items: { properties: { n: { type: 'integer' } }, required: ['n'] } },
      either: { anyOf: [{ type: 'number' }, { $ref: '#/components/schemas/Spec' }] },
      any: {},
    },
    required: ['name', 'state'],
  };
  assert.equal(
    shapeOf(schema).text,
    `{
  name: string | null <i>a &lt;label&gt;</i>
  state: &quot;on&quot; | &quot;off&quot;
  spec?: <a href="#schema-Spec">Spec</a>
  env?: { [name]: string }
  list?: {
    n: integer
  }[]
  either?: number | <a href="#schema-Spec">Spec</a>
  any?: any
}`,
  );
});
