/**
 * `npm run release`: builds and signs the artefacts of a release. It publishes nothing.
 *
 *     npm run release                                           # everything, into release/
 *     npm run release -- --platform linux-x64 --artefact deb    # both options can be repeated
 *     npm run release -- --output DIRECTORY --base-image IMAGE
 *     npm run release -- --unsigned --artefact wheel            # no key, and no SHA256SUMS
 *     npm run release -- --include DIRECTORY --artefact deb     # also sign a prebuilt wheel and chart
 *     npm run release -- --prebuilt DIRECTORY --no-aot          # see tools/build.ts
 *
 * MUSTER_SIGNING_KEY_FILE must be the path of an Ed25519 private key in PEM format.
 */
import { createPublicKey, sign } from 'node:crypto';
import { constants, copyFile, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { hashOf } from '../src/cluster/install/signed-file.ts';
import { publicKeyOf, readSigningKey } from '../src/cluster/install/signing-keys.ts';
import { MusterError } from '../src/lib/errors.ts';
import { platforms } from '../src/lib/executable.ts';
import { releaseUrl } from '../src/lib/version.ts';
import { artefacts, includedFiles } from './release/artefacts.ts';
import { downloadEtcd } from './release/etcd.ts';
import { root, run } from './release/run.ts';

try {
  await release();
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  if (error instanceof MusterError) console.error(`  ${error.details}\n  ${error.suggestion}`);
  process.exitCode = 1;
}

async function release(): Promise<void> {
  const { values } = parseArgs({
    options: {
      platform: { type: 'string', multiple: true },
      artefact: { type: 'string', multiple: true },
      output: { type: 'string', default: join(root, 'release') },
      'base-image': { type: 'string' },
      unsigned: { type: 'boolean' },
      include: { type: 'string' },
      prebuilt: { type: 'string' },
      'no-aot': { type: 'boolean' },
    },
  });
  const targets = select('platform', platforms, values.platform);
  const names = select('artefact', Object.keys(artefacts), values.artefact);
  const selected = Object.entries(artefacts).filter(([name]) => names.includes(name));
  for (const [name, { platforms: supported }] of selected) {
    if (supported === undefined || supported.some((it) => targets.includes(it))) continue;
    throw new Error(
      `the artefact "${name}" needs one of these platforms: ${supported.join(', ')}; add it with --platform, or select other artefacts with --artefact`,
    );
  }
  // tools/build.ts would sign the executables if it inherited the variable.
  if (values.unsigned) delete process.env['MUSTER_SIGNING_KEY_FILE'];
  const keyFile = process.env['MUSTER_SIGNING_KEY_FILE'];
  if (!keyFile && !values.unsigned) {
    throw new Error(
      'MUSTER_SIGNING_KEY_FILE is not set; set it to the path of the release key (see "Releases" in CONTRIBUTING.md)',
    );
  }
  const key = keyFile ? await readSigningKey(keyFile) : undefined;
  if (releaseUrl === null)
    console.log(
      'warning: do not publish these files, because they have no repository address; see "Releases" in CONTRIBUTING.md',
    );
  const included = values.include === undefined ? [] : await includedFiles(values.include);
  const output = resolve(values.output);
  await mkdir(output, { recursive: true });
  if ((await readdir(output)).length > 0)
    throw new Error(`${output} is not empty; delete it, or choose another directory with --output`);

  const targetsOf = (supported: readonly string[] = []) =>
    targets.filter((it) => supported.includes(it));
  const executables = targetsOf(selected.flatMap(([, it]) => it.platforms ?? []));
  if (executables.length > 0 || names.includes('npm')) {
    await downloadEtcd();
    console.log(`building dist/ ${executables.join(' ')}`);
    await run(process.execPath, [
      join(root, 'tools', 'build.ts'),
      ...(executables.length > 0 ? executables : ['--package']),
      ...(values.prebuilt === undefined ? [] : ['--prebuilt', resolve(values.prebuilt)]),
      ...(values['no-aot'] ? ['--no-aot'] : []),
    ]);
  }
  for (const [name, artefact] of selected) {
    console.log(`building ${name}`);
    const scratch = await mkdtemp(join(tmpdir(), 'muster-release-'));
    try {
      await artefact.build({
        output,
        scratch,
        platforms: targetsOf(artefact.platforms),
        baseImage: values['base-image'],
      });
    } finally {
      await rm(scratch, { recursive: true, force: true });
    }
  }

  // An included file must never replace one that was built here.
  for (const path of included)
    await copyFile(path, join(output, basename(path)), constants.COPYFILE_EXCL);
  if (key === undefined) return console.log(`wrote ${output}, unsigned`);

  let sums = '';
  for (const name of (await readdir(output)).sort())
    sums += `${await hashOf(join(output, name))}  ${name}\n`;
  await writeFile(join(output, 'SHA256SUMS'), sums);
  await writeFile(join(output, 'SHA256SUMS.sig'), sign(null, Buffer.from(sums), key));
  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'pem' });
  await writeFile(join(output, 'release-key.pem'), publicKey);
  console.log(`${sums}wrote ${output}, signed with ${publicKeyOf(key)}`);
}

/** Returns the requested values of an option, or all values if the option is absent. */
function select<T extends string>(
  option: string,
  all: readonly T[],
  requested: readonly string[] = all,
): readonly T[] {
  const unknown = requested.find((name) => !all.some((it) => it === name));
  if (unknown !== undefined)
    throw new Error(`unknown ${option} "${unknown}"; choose from: ${all.join(', ')}`);
  return all.filter((name) => requested.includes(name));
}
