/** The repository's public address: `repository.url` in package.json, and the files derived from it. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The files that contain the Go module path, which must be literal in each of them. */
export const goModuleFiles = [
  'clients/go/go.mod',
  'clients/go/README.md',
  'clients/go/examples/tour/main.go',
  'tests/e2e/clients/go.mod',
  'tests/e2e/clients/calls.go',
];

/** Returns the public address, or undefined if none is set. */
export function readRepositoryUrl(root: string): string | undefined {
  return JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).repository?.url;
}

/** Sets the public address, and updates the Go module path and the Rust and Python metadata. */
export function setRepositoryUrl(root: string, url: string): void {
  if (!/^https:\/\/[a-z\d-]+(\.[a-z\d-]+)+(\/[\w.-]+)+$/.test(url) || url.endsWith('.git'))
    throw new Error(`invalid repository address "${url}"; use the form https://HOST/OWNER/NAME`);
  const edit = (path: string, change: (text: string) => string) =>
    writeFileSync(join(root, path), change(readFileSync(join(root, path), 'utf8')));
  const moduleOf = (address?: string) =>
    address === undefined ? 'muster' : `${address.slice('https://'.length)}/clients/go`;
  const previous = moduleOf(readRepositoryUrl(root));
  for (const path of goModuleFiles) {
    edit(path, (text) =>
      text.replace(/(?<=^(?:module |require |replace |\t"))[^\s"]+/gm, (name) =>
        name === previous ? moduleOf(url) : name,
      ),
    );
  }
  const setAfterReadme = (pattern: RegExp, line: string) => (text: string) =>
    text.replace(pattern, '').replace(/^readme = .*\n/m, `$&${line}\n`);
  edit('clients/rust/Cargo.toml', setAfterReadme(/^repository = .*\n/m, `repository = "${url}"`));
  edit(
    'clients/python/pyproject.toml',
    setAfterReadme(/^urls = .*\n/m, `urls = { Repository = "${url}" }`),
  );
  edit('package.json', (text) => {
    const manifest = { ...JSON.parse(text), repository: { type: 'git', url } };
    return `${JSON.stringify(manifest, null, 2)}\n`;
  });
}
