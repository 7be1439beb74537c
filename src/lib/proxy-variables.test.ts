/** Tests for the proxy variables of workloads. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { workloadProxy } from './proxy-variables.ts';

const url = 'http://me:p@ss@proxy:3128';
const node = { http_proxy: 'me:pass@proxy:3128', https_proxy: url, no_proxy: '.corp' };
const task = { env: {}, isHostNetwork: false, isHttpLocal: false, direct: ['db'] };

test("a proxy's password reaches a workload only with the owner's consent", () => {
  const { http_proxy, HTTPS_PROXY, no_proxy } = workloadProxy(node, 'on', task);
  assert.deepEqual([http_proxy, HTTPS_PROXY], ['proxy:3128', 'http://proxy:3128']);
  assert.equal(no_proxy, '.corp,localhost,127.0.0.1,.local,db');
  assert.equal(workloadProxy(node, 'with-password', task)['https_proxy'], url);
  assert.deepEqual(workloadProxy(node, 'off', task), {});
});

test('a workload gets no proxy that it has replaced or cannot use', () => {
  assert.deepEqual(workloadProxy(node, 'on', { ...task, env: { HTTPS_PROXY: '' } }), {});
  assert.equal(workloadProxy(node, 'on', { ...task, isHttpLocal: true })['http_proxy'], undefined);
  const local = { https_proxy: 'http://127.0.0.1:3128' };
  assert.deepEqual(workloadProxy(local, 'on', task), {});
  assert.equal(
    workloadProxy(local, 'on', { ...task, isHostNetwork: true })['https_proxy'],
    local.https_proxy,
  );
});
