/** Repository rules: every server limits its connections and uses the shared TLS configuration. */
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

const sharedModule = 'src/lib/net/listeners.ts';

/** Matches calls with arguments. `createServer()` without any is only used to probe a port. */
const server = /\bcreate\w*Server\((?!\))(?=[^]*\.listen\()|\bBun\.(?:listen|serve)\((?!\{ unix\b)/;

/**
 * Servers that other machines cannot reach, or that run inside a task. They may use `maxConnections`,
 * which lets one client lock out the others.
 */
const privateServers = new Set([
  'src/client/function-worker.ts',
  'src/execution/mounts/nfs/main.ts',
  'src/execution/runtimes/portable/runner.ts',
  'src/apps/gateway/proxy/project-resolver.ts',
  'src/lib/system/detached-processes.ts',
  'src/privileged/main.ts',
  'src/cli/terminals/forward.ts',
  'src/cli/slurm/install.ts',
]);

/** `trackConnection` adds a socket to the gateway's `ConnectionLimit`. */
const fairLimit = /\bnew (?:ConnectionLimit|FairShare)\b|\btrackConnection\(/;

/** Ways to create a TLS server or to change its settings. */
const ownTlsConfiguration = new RegExp(
  [
    /\b(?:createServer|createSecureContext|(?<!type )Server)\b(?<!import type \{[^}]*)[^};]*\} (?:from |= await import\()'node:(?:tls|https)'/,
    /^import (?:\* as )?\w+ from 'node:(?:tls|https|http2)'/,
    /\bcreateSecureServer\b/,
    /\bnew TLSSocket\((?![^;]*\bsecureContext\b)/,
    /\b(?:Bun\.(?:listen|serve)|[Ff]astify)\([^;]*\b(?:tls|https):/,
    /\.(?:setSecureContext|addContext)\((?![^;]*\btlsServerOptions\()/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'm',
);

function productFiles(files: readonly SourceFile[]): readonly SourceFile[] {
  return files.filter(
    ({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path) && path !== sharedModule,
  );
}

/** Finds servers that accept an unlimited number of connections. */
export function boundedServers(files: readonly SourceFile[]): readonly Finding[] {
  return productFiles(files).flatMap(({ path, text }) => {
    const offset = text.search(server);
    const limit = privateServers.has(path) ? /\bmaxConnections\b/ : fairLimit;
    if (offset < 0 || limit.test(text)) return [];
    const message = `limit this server's connections: see ConnectionLimit in ${sharedModule}`;
    return [{ path, line: lineAt(text, offset), message }];
  });
}

/** Finds TLS servers that have their own configuration. */
export function sharedTlsConfiguration(files: readonly SourceFile[]): readonly Finding[] {
  return productFiles(files).flatMap(({ path, text }) => {
    const offset = text.search(ownTlsConfiguration);
    const message = `configure TLS servers with ${sharedModule}`;
    return offset < 0 ? [] : [{ path, line: lineAt(text, offset), message }];
  });
}
