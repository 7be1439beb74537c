/** The environment variables that configure an HTTP proxy, and the part of them that a workload gets. */
import { isLoopback } from './ip-address.ts';

const proxyNames = ['http_proxy', 'https_proxy', 'no_proxy'] as const;
export type ProxySettings = { readonly [Name in (typeof proxyNames)[number]]?: string };
type Variables = Readonly<Record<string, string>>;

/** Undefined without a proxy. As with curl, the lower-case variables take precedence. */
export function proxySettingsOf(env: Partial<Variables>): ProxySettings | undefined {
  const entries = proxyNames.map((name) => [name, env[name] || env[name.toUpperCase()]] as const);
  const settings: ProxySettings = Object.fromEntries(entries.filter(([, value]) => value));
  return (settings.http_proxy ?? settings.https_proxy) ? settings : undefined;
}

/** Returns both cases, because programs disagree. Local names and `direct` bypass the proxy. */
export function proxyVariables(
  settings: ProxySettings | undefined,
  direct: readonly string[] = [],
): Variables {
  if (settings === undefined) return {};
  const listed = settings.no_proxy?.match(/[^\s,]+/g) ?? [];
  const exempt = new Set([...listed, 'localhost', '127.0.0.1', '.local', ...direct]);
  const all = { ...settings, no_proxy: exempt.has('*') ? '*' : [...exempt].join() };
  return Object.fromEntries(
    Object.entries(all).flatMap(([name, value]) =>
      [name, name.toUpperCase()].map((it) => [it, value]),
    ),
  );
}

export function withoutLogin(url: string): string {
  return url.replace(/^(\w+:\/\/)?.*@/s, '$1');
}

export interface ProxyUser {
  /** The workload's own variables. Any proxy among them, even an empty one, replaces the node's. */
  readonly env: Variables;
  readonly isHostNetwork: boolean;
  /** Health checks and peers use plain HTTP, often with clients such as BusyBox that ignore `no_proxy`. */
  readonly isHttpLocal: boolean;
  /** The names and addresses of the cluster. */
  readonly direct: readonly string[];
}

/** @param mode The setting `worker.proxy`. */
export function workloadProxy(node: ProxySettings, mode: string, user: ProxyUser): Variables {
  if (mode === 'off' || Object.keys(user.env).some((name) => /^(https?|all)_proxy$/i.test(name)))
    return {};
  const offered = (url = '') => {
    const [, host = ''] = /^(?:\w+:\/\/)?\[?(::1|[^:/]*)/.exec(withoutLogin(url)) ?? [];
    if (!user.isHostNetwork && (host === 'localhost' || isLoopback(host))) return '';
    return mode === 'with-password' ? url : withoutLogin(url);
  };
  const settings = proxySettingsOf({
    http_proxy: user.isHttpLocal ? '' : offered(node.http_proxy),
    https_proxy: offered(node.https_proxy),
    no_proxy: [node.no_proxy, user.env['no_proxy'], user.env['NO_PROXY']].join(),
  });
  return proxyVariables(settings, user.direct);
}
