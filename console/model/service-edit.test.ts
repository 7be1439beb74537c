/** Tests the conversion between a service's spec and its editor. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskSpec } from '../../src/client/client.ts';
import { editFormOf, updateOf } from './service-edit.ts';

const seeded = { name: 'conf', target: '/conf', no_copy: true, seed: [] };
const dns = { number: 53, publish: 5353, publish_address: '::1', protocol: 'udp' } as const;
const spec: TaskSpec = {
  command: ['sh', '-c', 'a\nb'],
  env: { OLD: '1', PEM: 'a\nb', QUOTED: '"a', HIDDEN: '***' },
  volumes: [seeded],
  ports: { http: {}, dns, db: { private: true } },
};
const form = editFormOf(spec);

test('an update contains only the edits, and keeps what the form cannot show', () => {
  const edited = {
    env: form.env.replace('OLD=1', 'NEW=a=b'),
    volumes: `${form.volumes}\ndata:/data`,
    ports: form.ports.slice(1),
  };
  const change = {
    env: { NEW: 'a=b' },
    volumes: [seeded, { name: 'data', target: '/data' }],
    ports: { dns, db: { private: true } },
  };
  assert.deepEqual(updateOf(spec, { ...form, ...edited }), {
    ok: true,
    value: { change, unset: ['env.OLD', 'volumes', 'ports'] },
  });
});

test('an invalid line is reported at its field', () => {
  assert.deepEqual(updateOf(spec, { ...form, env: 'A' }), {
    ok: false,
    field: 'env',
    problem: 'write each line as NAME=value',
  });
});
