/** Tests the choice of an HTTP proxy, and the errors of CONNECT. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { connectThroughProxy, proxyUrlFor } from './proxy.ts';

test('NO_PROXY matches domains, ports, addresses and ranges', () => {
  const NO_PROXY = '.corp.example, lab.example:443,10.1.0.0/16 192.0.2.7,fd00::/8,x/99,1.2.3.4/99';
  const usesProxy = (host: string, port = 7443) =>
    proxyUrlFor({ HTTPS_PROXY: 'proxy:3128', NO_PROXY }, { host, port }) !== undefined;
  for (const host of ['corp.example', 'A.Corp.example', '10.1.2.3', '192.0.2.7', 'fd00::1', '::1'])
    assert.equal(usesProxy(host), false, host);
  for (const host of ['notcorp.example', 'lab.example', '10.2.0.1', '192.0.2.70', '1.2.3.4'])
    assert.equal(usesProxy(host), true, host);
  assert.equal(usesProxy('lab.example', 443), false);
  const to = { host: 'a.example', port: 443 };
  assert.equal(proxyUrlFor({ HTTPS_PROXY: 'upper', https_proxy: 'lower' }, to), 'lower');
  assert.equal(proxyUrlFor({ https_proxy: 'proxy', no_proxy: '*' }, to), undefined);
});

test('errors never contain the password of the proxy', async () => {
  for (const url of ['socks5://me:hunter2@a:1', 'http://me:hunter2@[', 'me:hunter2@127.0.0.1:9']) {
    await assert.rejects(connectThroughProxy(url, { host: 'a.example', port: 443 }), (error) => {
      assert.doesNotMatch(inspect(error), /hunter2/);
      return error instanceof Error && /proxy/.test(error.message);
    });
  }
});
