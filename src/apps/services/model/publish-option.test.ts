/** Tests of the syntax of published ports. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withPublishedPorts } from './publish-option.ts';

test('a published port has an optional address, target, range and protocol', () => {
  const texts = ['53:53', '53:53/udp', '[::1]:53:80', '7000-7001:8000-8001/udp', '5432:tcp'];
  assert.deepEqual(withPublishedPorts({}, texts), {
    port_53: { number: 53, publish: 53 },
    udp_53: { number: 53, publish: 53, protocol: 'udp' },
    port_53_2: { number: 80, publish: 53, publish_address: '::1' },
    udp_7000: { number: 8000, publish: 7000, protocol: 'udp' },
    udp_7001: { number: 8001, publish: 7001, protocol: 'udp' },
    port_5432: { number: 5432, publish: 5432 },
  });
});

test('a TCP port without a target forwards to a declared port', () => {
  assert.deepEqual(withPublishedPorts({ http: {}, ssh: { number: 22 } }, ['22', '8080']), {
    http: { publish: 8080 },
    ssh: { number: 22, publish: 22 },
  });
});

test('malformed published ports are rejected', () => {
  for (const text of ['', '0', '70000', '9-1', '1-2:3', '1-9999', '1.2.3:80', '80/sctp', 'host:80'])
    assert.throws(() => withPublishedPorts({}, [text]), /invalid published port/, text);
});
