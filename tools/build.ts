/**
 * `npm run build`: writes dist/, which holds the executable for each platform with SHA256SUMS, the web
 * console, the documentation site, and the client and gossip libraries compiled for any JavaScript
 * runtime, with their types.
 *
 *     npm run build                   # executables for all platforms
 *     npm run build -- linux-x64      # the executable for one platform
 *     npm run build -- --package      # no executables; only what the npm package needs
 *     npm run build -- --no-aot       # bytecode instead of machine code, also for this machine's platform
 *     npm run build -- --prebuilt DIR # take the executables that another machine has built from DIR
 *
 * The executables are signed if MUSTER_SIGNING_KEY_FILE is the path of an Ed25519 private key in PEM format.
 */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { buildExecutable, canCompileMachineCode } from '../src/cluster/install/build-executable.ts';
import { signExecutable } from '../src/cluster/install/signed-file.ts';
import { publicKeyOf, readSigningKey } from '../src/cluster/install/signing-keys.ts';
import { MusterError, toMusterError } from '../src/lib/errors.ts';
import { executableFileName, type Platform, platforms } from '../src/lib/executable.ts';
import { version } from '../src/lib/version.ts';
import { buildConsole } from './console/build-console.ts';

const { values, positionals } = parseArgs({
  options: {
    package: { type: 'boolean' },
    'no-aot': { type: 'boolean' },
    prebuilt: { type: 'string' },
  },
  allowPositionals: true,
});
const unknown = positionals.filter((name) => !platforms.some((platform) => platform === name));
if (unknown.length > 0) {
  console.error(
    `unknown platform: ${unknown.join(', ')}; supported platforms: ${platforms.join(', ')}`,
  );
  process.exit(2);
}

const keyFile = process.env['MUSTER_SIGNING_KEY_FILE'];
const signingKey =
  keyFile === undefined
    ? undefined
    : await readSigningKey(keyFile).catch((error: unknown) => {
        report(toMusterError(error));
        process.exit(2);
      });

const root = join(import.meta.dirname, '..');
const output = join(root, 'dist');

// Keep these until their replacements are complete. A node may be serving the console, and an
// executable may be the only copy for its platform.
const preserved = new Set([
  'console',
  'docs',
  'etcd',
  'SHA256SUMS',
  ...platforms.map(executableFileName),
]);
const stale = existsSync(output) ? readdirSync(output).filter((name) => !preserved.has(name)) : [];
for (const name of stale) rmSync(join(output, name), { recursive: true, force: true });
const compiler = join(root, 'node_modules', '.bin', 'tsc');
const options = { cwd: root, stdio: 'inherit' } as const;
const { status } = spawnSync(compiler, ['-p', 'tsconfig.build.json'], options);
if (status !== 0) process.exit(status ?? 1);

await buildConsole(join(output, 'console'));
const site = spawnSync(process.execPath, [join('tools', 'site.ts'), '--if-changed'], options);
if (site.status !== 0) process.exit(site.status ?? 1);

if (values.package !== true) {
  const selected = platforms.filter(
    (platform) => positionals.length === 0 || positionals.includes(platform),
  );
  for (const platform of selected) await build(platform);
  console.log(
    signingKey
      ? `signed with ${publicKeyOf(signingKey)}`
      : 'not signed, so muster upgrade rejects these executables; set MUSTER_SIGNING_KEY_FILE to sign them',
  );
  const names = platforms.map(executableFileName).filter((name) => existsSync(join(output, name)));
  const hashOf = (name: string) => hash('sha256', readFileSync(join(output, name)));
  writeFileSync(
    join(output, 'SHA256SUMS'),
    names.map((name) => `${hashOf(name)}  ${name}\n`).join(''),
  );
}

/** Builds one executable. A failure is reported and does not stop the other platforms. */
async function build(platform: Platform): Promise<void> {
  const name = executableFileName(platform);
  try {
    const prebuilt = values.prebuilt && join(values.prebuilt, name);
    const isMachineCode = !values['no-aot'] && canCompileMachineCode(platform);
    if (prebuilt && existsSync(prebuilt)) copyExecutable(prebuilt, join(output, name));
    else await buildExecutable(platform, join(output, name), process.env, isMachineCode);
    if (signingKey) await signExecutable(join(output, name), { platform, version }, signingKey);
    console.log(join('dist', name));
  } catch (error) {
    if (!(error instanceof MusterError)) throw error;
    report(error);
    if (existsSync(join(output, name))) console.error(`  dist/${name} is from an earlier build`);
    process.exitCode = 1;
  }
}

/** A symbolic link could copy the signing key into a release. */
function copyExecutable(from: string, to: string): void {
  if (!lstatSync(from).isFile()) throw new Error(`${from} is not a regular file`);
  copyFileSync(from, to);
  chmodSync(to, 0o755);
}

function report({ message, details, suggestion }: MusterError): void {
  console.error([message, details, suggestion].join('\n  '));
}
