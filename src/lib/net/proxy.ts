/** Selects an HTTP proxy from `HTTPS_PROXY` and `NO_PROXY`, and opens tunnels through it. */
import { BlockList, connect, isIP, type Socket } from 'node:net';
import { MusterError } from '../errors.ts';
import { type Address, addressText, isLoopback, splitHostPort } from '../ip-address.ts';
import { readHead } from './read-head.ts';

const timeoutMs = 10_000;
const responseBytesMax = 16 << 10;

/**
 * Returns the URL of the proxy for a server, or undefined if there is none. As with curl, the lower-case
 * variables take precedence, and `NO_PROXY` lists domains, addresses, CIDR ranges or `*`.
 */
export function proxyUrlFor(env: NodeJS.ProcessEnv, to: Address): string | undefined {
  const url = env['https_proxy'] || env['HTTPS_PROXY'];
  const host = to.host.toLowerCase();
  if (!url || host === 'localhost' || isLoopback(host)) return undefined;
  const entries = (env['no_proxy'] || env['NO_PROXY'] || '').toLowerCase().split(/[\s,]+/);
  return entries.some((entry) => isExempt(entry, { ...to, host })) ? undefined : url;
}

function isExempt(entry: string, { host, port }: Address): boolean {
  if (entry === '*') return true;
  const [, network = '', bits] = /^(.+)\/(\d{1,3})$/.exec(entry) ?? [];
  if (bits !== undefined) {
    const version = isIP(network);
    if (version === 0 || version !== isIP(host) || Number(bits) > (version === 4 ? 32 : 128))
      return false;
    const [range, family] = [new BlockList(), version === 4 ? 'ipv4' : 'ipv6'] as const;
    range.addSubnet(network, Number(bits), family);
    return range.check(host, family);
  }
  const listed = splitHostPort(entry) ?? { host: entry.replace(/^\[|\]$/g, ''), port };
  const domain = listed.host.replace(/^\*?\./, '');
  if (domain === '' || listed.port !== port) return false;
  return host === domain || (isIP(host) === 0 && host.endsWith(`.${domain}`));
}

/** Opens a tunnel with CONNECT (RFC 9110, 9.3.6). Errors never contain the proxy's credentials. */
export async function connectThroughProxy(proxyUrl: string, to: Address): Promise<Socket> {
  const { proxy, authorisation } = parseProxyUrl(proxyUrl);
  const target = addressText(to);
  if (!/^[\w.:[\]-]+$/.test(target))
    throw new MusterError('INVALID_ARGUMENT', `invalid address ${JSON.stringify(target)}`);
  const socket = connect({ ...proxy, noDelay: true });
  let problem = 'no response';
  socket.on('error', (error) => {
    problem = error.message;
  });
  socket.write(`CONNECT ${target} HTTP/1.1\r\nHost: ${target}\r\n${authorisation}\r\n`);
  const head = await readHead(socket, '\r\n\r\n', responseBytesMax, timeoutMs);
  const status = /^HTTP\/1\.[01] (\d{3})/.exec(head?.text ?? '')?.[1];
  if (status?.startsWith('2')) return socket;
  socket.destroy();
  const result = status === undefined ? problem : `HTTP ${status}`;
  throw new MusterError(
    'UNAVAILABLE',
    `the proxy ${addressText(proxy)} did not connect to ${target}: ${result}`,
    {
      reason: { code: 'proxy_failed' },
      suggestion:
        status === '407' || status === '401'
          ? 'check the credentials in HTTPS_PROXY=http://USER:PASSWORD@HOST:PORT'
          : 'check HTTPS_PROXY, and that the proxy allows this port; many allow only port 443',
    },
  );
}

function parseProxyUrl(text: string): { readonly proxy: Address; readonly authorisation: string } {
  try {
    const url = new URL(text.includes('://') ? text : `http://${text}`);
    if (url.protocol !== 'http:') throw new Error('unsupported scheme');
    const login = Buffer.from(decodeURIComponent(`${url.username}:${url.password}`));
    return {
      proxy: { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || 80) },
      authorisation: url.username && `Proxy-Authorization: Basic ${login.toString('base64')}\r\n`,
    };
  } catch {
    // Omit the original error, because it contains the URL with its password.
    throw new MusterError('UNAVAILABLE', 'the proxy in HTTPS_PROXY is not an http:// URL', {
      reason: { code: 'proxy_failed' },
      suggestion: 'use http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, percent-encoded',
    });
  }
}
