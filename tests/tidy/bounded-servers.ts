import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

/** With arguments it serves somebody; without any it only tries whether a port can be had. */
const server = /\bcreate(?:Secure)?Server\((?!\))/;

/** Finds servers that take as many connections as anybody likes to open. */
export function boundedServers(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /^src\/.*\.ts$/.test(path) && !isTest(path))
    .flatMap(({ path, text }) => {
      const at = text.search(server);
      if (at < 0 || !/\.listen\(/.test(text) || /\bFairShare\b|\bmaxConnections\b/.test(text)) {
        return [];
      }
      const message = 'bound its connections: see src/lib/fair-share.ts';
      return [{ path, line: lineAt(text, at), message }];
    });
}
