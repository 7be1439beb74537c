/** Handler for `muster python-client`, which writes the Python client as a wheel (PEP 427). */
import { createHash } from 'node:crypto';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, isAbsolute, join, resolve, sep } from 'node:path';
import { crc32 } from 'node:zlib';
import { parse } from 'smol-toml';
import manifest from '../../../clients/python/pyproject.toml' with { type: 'text' };
import { errorText, MusterError } from '../../lib/errors.ts';
import { zipEnd, zipEntry, zipHeader } from '../../lib/zip.ts';
import type { Cli } from '../cli.ts';
import { pythonSources } from './sources.ts';

type Project = Record<'name' | 'version' | 'description' | 'requires-python', string> & {
  license: { text: string };
  dependencies: string[];
};

// The manifest is a file of this repository, and a test checks the result.
const project = parse(manifest)['project'] as Project;
/** Hyphens separate the parts of a wheel's name, so a part cannot contain one. */
const distribution = `${project.name.replaceAll('-', '_')}-${project.version.replaceAll('-', '')}`;
const tag = 'py3-none-any';
/** A fixed time makes the wheel reproducible, so that its hash in a lock file stays valid. */
const changedAt = Date.UTC(2020, 0, 1);

export async function writeWheel(cli: Cli, [given]: readonly string[]): Promise<void> {
  const directory = given ?? (await mkdtemp(join(tmpdir(), 'muster-client-')));
  const path = resolve(directory, `${distribution}-${tag}.whl`);
  await writeFile(path, zipOf(wheelFiles())).catch((error: unknown) => {
    throw new MusterError('INVALID_ARGUMENT', `cannot write ${path}`, {
      details: errorText(error),
      suggestion: 'name a writable directory, or omit it to use a temporary one',
    });
  });
  // Installers record the path as it is given, and an absolute one would not exist on a node.
  const printed = isAbsolute(directory) ? path : `.${sep}${join(directory, basename(path))}`;
  await (cli.format === 'json' ? cli.writeJson({ path }) : cli.out.write(`${printed}\n`));
}

function wheelFiles(): Readonly<Record<string, string>> {
  const info = `${distribution}.dist-info`;
  const lines = (...all: readonly string[]) => `${all.join('\n')}\n`;
  const files = {
    ...pythonSources,
    [`${info}/METADATA`]: lines(
      'Metadata-Version: 2.1',
      `Name: ${project.name}`,
      `Version: ${project.version}`,
      `Summary: ${project.description}`,
      `License: ${project.license.text}`,
      `Requires-Python: ${project['requires-python']}`,
      ...project.dependencies.map((dependency) => `Requires-Dist: ${dependency}`),
    ),
    [`${info}/WHEEL`]: lines(
      'Wheel-Version: 1.0',
      'Generator: muster',
      'Root-Is-Purelib: true',
      `Tag: ${tag}`,
    ),
  };
  const records = Object.entries(files).map(([name, text]) => {
    const hash = createHash('sha256').update(text).digest('base64url');
    return `${name},sha256=${hash},${Buffer.byteLength(text)}`;
  });
  return { ...files, [`${info}/RECORD`]: lines(...records, `${info}/RECORD,,`) };
}

function zipOf(files: Readonly<Record<string, string>>): Buffer {
  const parts: Uint8Array[] = [];
  const entries: Uint8Array[] = [];
  let offset = 0;
  for (const [name, text] of Object.entries(files)) {
    const bytes = Buffer.from(text);
    const file = { name, sizeBytes: bytes.length, checksum: crc32(bytes), mode: 0o644, changedAt };
    const header = zipHeader(file);
    parts.push(header, bytes);
    entries.push(zipEntry(file, offset));
    offset += header.length + bytes.length;
  }
  const directory = Buffer.concat(entries);
  const end = zipEnd({ count: entries.length, offset, sizeBytes: directory.length });
  return Buffer.concat([...parts, directory, end]);
}
