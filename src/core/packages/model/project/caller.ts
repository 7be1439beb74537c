/** The machine of the user who submits a task with packages, as the planner sees it. */

import { posix, win32 } from 'node:path';
import { decodeText } from '../../../../lib/text.ts';

/**
 * Why a file is read, which decides the client's checks:
 * - `named`: the user has named it, or it has a fixed name in a project, such as pyproject.toml;
 * - `included`: another file refers to it, and that file's author may be hostile;
 * - `settings`: it is not uploaded. A client may replace the logins in it.
 */
export const readPurposes = ['named', 'included', 'settings'] as const;
export type ReadPurpose = (typeof readPurposes)[number];

/** The caller's files. All paths are absolute. */
export interface LocalFiles {
  kindOf(path: string): 'file' | 'directory' | undefined;
  /** Returns the names in a directory, or none for any other path. */
  list(path: string): readonly string[];
  /** Returns undefined if the file does not exist. */
  read(path: string, purpose: ReadPurpose): Uint8Array | undefined;
}

export interface Caller {
  /** The current directory. */
  readonly directory: string;
  readonly is_windows?: boolean;
  /** The variables of pip and uv, and those that locate their configuration. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The minor version of the caller's Python. */
  readonly python?: string | undefined;
  /** The directory of the active virtual or conda environment. */
  readonly prefix?: string | undefined;
}

/** A caller, with the operations on its paths and files. */
export class CallerMachine {
  readonly caller: Caller;
  readonly files: LocalFiles;
  readonly paths: typeof posix;

  constructor(caller: Caller, files: LocalFiles) {
    this.caller = caller;
    this.files = files;
    this.paths = caller.is_windows ? win32 : posix;
  }

  /** @throws INVALID_ARGUMENT if the file is not text */
  text(path: string, purpose: ReadPurpose): string | undefined {
    const bytes = this.files.read(path, purpose);
    return bytes && decodeText(bytes, path);
  }

  /** Returns the path that a path or a `file:` URL refers to, or undefined for any other URL. */
  pathOf(text: string, base: string): string | undefined {
    if (!/^file:\/\/(localhost)?\//.test(text))
      return text.includes('://')
        ? undefined
        : this.paths.resolve(base, text.replace(/^file:/, ''));
    const path = decodeEscapes(URL.parse(text)?.pathname ?? '');
    return this.paths.resolve(base, this.caller.is_windows ? path.replace(/^\/(?=\w:)/, '') : path);
  }

  /** Like `pathOf`, for the first of the bases in which the path exists. */
  find(text: string, ...bases: readonly string[]): string | undefined {
    const candidates = bases.flatMap((base) => this.pathOf(text, base) ?? []);
    return candidates.filter((path) => this.files.kindOf(path) !== undefined)[0];
  }

  isDirectory(path: string): boolean {
    return this.files.kindOf(path) === 'directory';
  }

  /** Returns a relative path with slashes. */
  relative(from: string, to: string): string {
    return this.paths.relative(from, to).replaceAll(this.paths.sep, '/');
  }

  isInside(path: string, directory: string): boolean {
    const { sep, join } = this.paths;
    return join(path, sep).startsWith(join(directory, sep));
  }

  /** Returns the directory and all that contain it. */
  ancestorsOf(directory: string): readonly string[] {
    const all = [directory];
    for (let it = directory; this.paths.dirname(it) !== it; it = this.paths.dirname(it))
      all.push(this.paths.dirname(it));
    return all;
  }
}

function decodeEscapes(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    // A percent sign that starts no escape is part of the name.
    return text;
  }
}
