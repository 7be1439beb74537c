/** Handler for `muster export`. */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import type { Readable } from 'node:stream';
import { stringify } from 'yaml';
import { fileError } from '../../client/errors.ts';
import { errorText, MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { viewOf } from '../render/column.ts';
import { credentialsIn } from './credentials.ts';
import { type Documents, type KindName, kindNames, schemaFile, schemaText } from './documents.ts';
import {
  inside,
  isProjectDirectory,
  projectMarker,
  readText,
  uploadsDirectory,
  withoutLinks,
} from './files.ts';
import type { Exported } from './kind.ts';
import { kinds } from './kinds.ts';

/** Also marks the files that a later export may replace or delete. */
const header = '# Written by muster export, which replaces or deletes this file.\n';
const schemaLine = `# yaml-language-server: $schema=../${schemaFile}\n`;

/** Holds what an export has replaced or deleted, which may never have been applied or committed. */
const previousDirectory = '.previous';

const fileNameOf = (name: string) => `${encodeURIComponent(name).replace(/^\./, '%2E')}.yaml`;

interface Row {
  readonly kind: string;
  readonly name: string;
  readonly path: string;
}

export async function exportConfiguration(
  cli: Cli,
  _arguments: readonly string[],
  { into: root, withUploads }: { readonly into: string; readonly withUploads?: boolean },
): Promise<void> {
  const notes: string[] = [];
  const kept = new Set<string>();
  const incomplete = new Set<KindName>();
  const objects: (Exported<Documents[KindName]> & Row)[] = [];
  for (const kind of kindNames) {
    const pathOf = (name: string) => join(root, kinds[kind].directory, fileNameOf(name));
    const listed = await kinds[kind].list(cli, (name, error) => {
      kept.add(pathOf(name));
      incomplete.add(kind);
      notes.push(
        `${kind} ${name} is not exported: ${[errorText(error), error.suggestion].filter(Boolean).join('; ')}`,
      );
    });
    objects.push(
      ...listed.map((it) => ({
        ...it,
        kind,
        name: it.document.name,
        path: pathOf(it.document.name),
      })),
    );
  }
  if (objects.length === 0 && notes.length > 0)
    throw new MusterError('PERMISSION_DENIED', 'nothing could be exported', {
      details: notes.join('\n'),
    });
  for (const { path, name, files } of objects) {
    const own = join(dirname(path), name);
    const isForeign = existsSync(path)
      ? !readText(path).startsWith(header)
      : files && existsSync(own) && !isProjectDirectory(own);
    if (isForeign)
      throw new MusterError(
        'CONFLICT',
        `${existsSync(path) ? path : own} was not written by muster export`,
        {
          suggestion: 'move it, or export into another directory',
        },
      );
  }
  const previous = join(root, previousDirectory, new Date().toISOString().replaceAll(':', ''));
  const save = (path: string) =>
    write(root, join(previous, relative(root, path)), readText(withoutLinks(root, path)));
  const replace = async (path: string, text: string) => {
    if (existsSync(path) && readText(path) !== text) await save(path);
    await write(root, path, text);
  };
  await ignore(root, root, ['*.env', `${uploadsDirectory}/`, `${previousDirectory}/`]);
  for (const object of objects) {
    const { kind, name, path, document, files, privateFiles = [], uploads = [] } = object;
    const own = join(dirname(path), name);
    kept.add(path);
    const yaml = stringify(document, { lineWidth: 0, aliasDuplicateObjects: false });
    await replace(path, header + schemaLine + yaml);
    // The map of secrets has only names.
    const found =
      'spec' in document ? credentialsIn(stringify({ ...document.spec, secrets: undefined })) : [];
    if (found.length > 0)
      notes.push(
        `${path} contains the value of ${found.join(', ')}; move it to a secret before you commit`,
      );
    for (const [file, text] of Object.entries(files ?? {}))
      await replace(inside(own, join(own, file)), text);
    if (files) await ignore(root, own, [projectMarker, ...privateFiles.map(ignorePattern)]);
    for (const { sha256 } of withUploads ? uploads : []) {
      const file = join(dirname(path), uploadsDirectory, encodeURIComponent(sha256));
      if (!existsSync(file)) await write(root, file, await (await cli.client()).readBlob(sha256));
    }
    if (uploads.length > 0 && !withUploads)
      notes.push(
        `${kind} ${name}: another cluster also needs its uploaded files; add --with-uploads`,
      );
    for (const note of (await object.notes?.()) ?? []) notes.push(`${kind} ${name}: ${note}`);
  }
  for (const { directory } of Object.values(kinds)) {
    for (const name of await readdir(join(root, directory)).catch(() => [])) {
      const path = join(root, directory, name);
      if (kept.has(path) || !name.endsWith('.yaml') || !readText(path).startsWith(header)) continue;
      // The name of another account's schedule may be hidden.
      if (incomplete.has('schedule') && directory === kinds.schedule.directory) {
        notes.push(`kept ${path}; delete it unless it describes a schedule that is not exported`);
        continue;
      }
      await save(path);
      await rm(path);
      notes.push(`deleted ${path}, because the cluster has no such object`);
    }
  }
  // This comes last, because `apply --prune` takes it as the mark of a complete export.
  await write(root, join(root, schemaFile), schemaText());
  if (existsSync(previous)) notes.push(`the replaced and deleted files are in ${previous}`);
  const rows = objects.map(({ kind, name, path }) => ({ kind, name, path }));
  await cli.showList(
    viewOf<Row>('path', { kind: {}, name: {}, path: {} }),
    rows,
    'there is nothing to export',
  );
  for (const note of notes) await cli.err.write(`muster: ${printable(note)}\n`);
}

async function write(root: string, path: string, content: string | Readable): Promise<void> {
  const temporary = `${withoutLinks(root, path)}.${process.pid}.tmp`;
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeFile(temporary, content, { mode: 0o600, flag: 'wx' });
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined);
    throw fileError(error, path);
  }
}

const ignorePattern = (file: string) => `/${file.replaceAll(/[\\*?[ ]/g, '\\$&')}`;

/** Adds the missing lines to the `.gitignore` of a directory. */
async function ignore(root: string, directory: string, lines: readonly string[]): Promise<void> {
  const path = join(directory, '.gitignore');
  const current = existsSync(path) ? readText(path).trimEnd().split('\n') : [];
  const added = lines.filter((line) => !current.includes(line));
  if (added.length > 0) await write(root, path, `${[...current, ...added].join('\n')}\n`);
}
