/** Repository rule: every server limits its connections. */
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/** Matches calls with arguments. `createServer()` without any is only used to probe a port. */
const server = /\bcreate(?:Secure)?Server\((?!\))/;

/** Finds servers that accept an unlimited number of connections. */
export function boundedServers(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const offset = text.search(server);
      if (offset < 0 || !/\.listen\(/.test(text) || /\bFairShare\b|\bmaxConnections\b/.test(text)) {
        return [];
      }
      const message = "limit this server's connections: see src/lib/fair-share.ts";
      return [{ path, line: lineAt(text, offset), message }];
    });
}
