/** A fake container registry with fault injection. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export interface TestRegistry {
  /** The reference of the registry's image. */
  readonly name: string;
  readonly digest: string;
  /** The method and path of every request received. */
  readonly requests: string[];
  /** The fault to inject. */
  fault: 'none' | 'empty' | 'other bytes' | 'busy' | 'endless';
  /** The `USER:PASSWORD` that a token requires. */
  login?: string;
  /** Number of never-ending layer downloads in progress. */
  endless: number;
}

/**
 * Starts a registry that serves one image from an OCI archive. Like the major public registries, it
 * requires a bearer token and redirects layer downloads to another host.
 */
export async function startRegistry(
  t: { after(clean: () => void): void },
  archive: string,
): Promise<TestRegistry> {
  const directory = mkdtempSync(join(tmpdir(), 'muster-registry-'));
  execFileSync('tar', ['-xf', archive, '-C', directory]);
  const index = readFileSync(join(directory, 'index.json'));
  const digest = `sha256:${createHash('sha256').update(index).digest('hex')}`;
  const server = createServer((request, response) => {
    const { url = '', method = '', headers } = request;
    registry.requests.push(`${method} ${url.replace(/\?.*/, '')}`);
    const respond = (status: number, head: Record<string, string>, body?: Buffer | string) => {
      response.writeHead(status, head).end(method === 'HEAD' ? undefined : body);
    };
    const origin = `http://${headers.host}`;
    if (registry.fault === 'busy') return respond(503, {});
    if (registry.fault === 'empty') return respond(404, {});
    // Podman requests more scopes than the challenge names.
    const isTokenRequest = /^\/token\?(?=.*service=test).*scope=(pull|repository)/.test(url);
    const isDenied = registry.login && headers.authorization !== `Basic ${btoa(registry.login)}`;
    if (isTokenRequest && isDenied) return respond(401, {});
    if (isTokenRequest) return respond(200, {}, '{"token":"t"}');
    // Engines do not support the nested index of the tag `1`, so the tag `flat` names the inner one.
    const [, sha256 = ''] =
      /sha256:([0-9a-f]{64})/.exec(url.endsWith('/flat') ? String(index) : url) ?? [];
    const content = () => {
      if (`sha256:${sha256}` === digest) return index;
      const bytes = readFileSync(join(directory, 'blobs', 'sha256', sha256));
      return registry.fault === 'other bytes' ? Buffer.concat([bytes, Buffer.from(' ')]) : bytes;
    };
    if (url.startsWith('/elsewhere/') && registry.fault === 'endless') {
      registry.endless += 1;
      response.writeHead(200, { 'content-length': content().length });
      const timer = setInterval(() => response.write(' '), 20);
      response.on('close', () => {
        clearInterval(timer);
        registry.endless -= 1;
      });
      return;
    }
    if (url.startsWith('/elsewhere/')) {
      return respond(headers.authorization === undefined ? 200 : 400, {}, content());
    }
    if (headers.authorization !== 'Bearer t') {
      const challenge = `Bearer realm="${origin}/token",service="test",scope="pull"`;
      return respond(401, { 'www-authenticate': challenge });
    }
    if (url === '/v2/some/image/manifests/1') {
      return respond(200, { 'docker-content-digest': digest }, index);
    }
    if (sha256 === '') return respond(404, {});
    if (url.includes('/manifests/')) {
      const kind = content().includes('"manifests"') ? 'index' : 'manifest';
      return respond(
        200,
        { 'content-type': `application/vnd.oci.image.${kind}.v1+json` },
        content(),
      );
    }
    const other = origin.replace('127.0.0.1', 'localhost');
    return respond(307, { location: `${other}/elsewhere/sha256:${sha256}` });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => {
    server.close();
    rmSync(directory, { recursive: true, force: true });
  });
  // A TCP server's address is always an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const registry: TestRegistry = {
    name: `127.0.0.1:${port}/some/image:1`,
    digest,
    requests: [],
    fault: 'none',
    endless: 0,
  };
  return registry;
}
