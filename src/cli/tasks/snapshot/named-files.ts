/** Finds the local files that a command names, or matches with a pattern, and their side files. */
import { readdirSync } from 'node:fs';
import { posix } from 'node:path';
import { isOwnDirectory } from '../../../client/own-directory.ts';
import {
  type Element,
  fillPath,
  hasPlaceholder,
} from '../../../core/tasks/arrays/model/placeholders.ts';
import { isMachineLocal } from '../../../domain/tasks/changed-files.ts';
import { exactPattern, matchesPatterns } from '../../../lib/glob.ts';
import { beforeMove, innerPath, statOf } from '../implied-inputs.ts';
import type { SimpleCommand } from '../shell-commands.ts';

type Words = readonly string[];

/** A word that may be a path. It can have placeholders. */
export interface PathWord {
  readonly text: string;
  readonly isPattern: boolean;
  /** A directory of this name only has to exist, as for `mkdir -p`. */
  readonly isPlace?: boolean;
}

/** Normalised paths below the current directory. */
export interface Named {
  readonly files: Words;
  readonly directories: Words;
  /** The deepest existing directory of each path that does not exist. The command may write into it. */
  readonly parents: Words;
}

/** The arguments of these programs are text, or name what the shell itself handles. */
const takesText = /^(echo|printf|sleep|seq|expr|exit|export|set|case|which|command|type|kill)$/;
/** Separates the paths in an option, a list or a piece of code, as in `open('a.csv')`. */
const separators = /[\s;&|<>()[\]'"`=,:@]+/;
/** A program that expands patterns itself gets them in quotes, as in `'data/*.csv'`. */
const quotedPattern = /\*[^/]*\.\w+$/;

export function pathWordsOf(commands: readonly SimpleCommand[]): readonly PathWord[] {
  const found = new Map<string, boolean>();
  const places = new Set<string>();
  const before = beforeMove(commands);
  // The command that changes the directory still names it.
  for (const { words, redirections, assigned = [], patterns = [] } of commands.slice(
    0,
    before.length + 1,
  )) {
    const [program = '', ...args] = words;
    const texts = [
      ...(program.includes('/') ? [program] : []),
      ...(takesText.test(program) ? args.filter((it) => it.includes('$(')) : args),
      ...redirections.flatMap(({ operator, path }) => (/<<|&/.test(operator) ? [] : path)),
      ...assigned,
    ];
    for (const [at, text] of texts.entries()) {
      // Many items share the directory `{//}`, and a command that writes into it reads none of the others.
      const isDestination =
        /^(cd|cp|mv)$/.test(program) || /^-|=/.test(texts[at - 1] ?? '') || text.includes('=');
      if (program === 'mkdir' || (isDestination && /\{-?\d*\/\/\}\/?$/.test(text))) {
        places.add(text.replace(/^[\w-]+=/, ''));
        continue;
      }
      const parts = text.split(separators).filter((it) => /\w[./]|\.\w|\{/.test(it));
      const value = text.replace(/^(-[ILo]|[\w-]+=)/, '');
      for (const part of [text, value, ...parts])
        found.set(
          part,
          found.get(part) === true || (program !== 'find' && quotedPattern.test(part)),
        );
    }
    for (const pattern of program === 'case' ? [] : patterns)
      if (pattern !== program) found.set(pattern, true);
  }
  return [
    ...[...found].map(([text, isPattern]) => ({ text, isPattern })),
    ...[...places].map((text) => ({ text, isPattern: false, isPlace: true })),
  ];
}

/** Indexes and metadata that a program finds by adding to the name of a file. */
const addedEnding =
  /^(\.(fai|gzi|bai|crai|csi|tbi|idx|amb|ann|bwt|pac|sa|aux\.xml|ovr|msk|xmp|hdr)|-(wal|shm|journal))$/i;
/** By the extension of a file, those of the files with the same stem that belong to it. */
const families: readonly (readonly [RegExp, RegExp])[] = [
  [/^\.shp$/i, /^\.(shx|dbf|prj|cpg|qix|sbn|sbx)$/i],
  [/^\.(bam|cram)$/i, /^\.(bai|crai|csi)$/i],
  [/^\.(fa|fasta|fna)$/i, /^\.dict$/i],
  [/^\.bed$/i, /^\.(bim|fam)$/i],
  [/^\.(tiff?|jpe?g|png)$/i, /^\.(tfw|jgw|pgw|wld|prj)$/i],
  [/^\.(img|bil|bsq|hdr|mhd)$/i, /^\.(hdr|img|raw|zraw)$/i],
  [/^\.(cr[23]|nef|arw|raf|orf|rw2|dng)$/i, /^\.xmp$/i],
  [/^\.obj$/i, /^\.mtl$/i],
  [/^\.(gltf|cue)$/i, /^\.bin$/i],
];

/** Matches at least every name that the two rules above can select. */
const sideName = new RegExp(
  [addedEnding, ...families.map(([, side]) => side)].map(({ source }) => source.slice(1)).join('|'),
  'i',
);

/** It lists each directory once, so that a batch costs no more for each further item. */
export class NameFinder {
  readonly #listings = new Map<string, Words>();
  readonly #hasSideNames = new Map<string, boolean>();
  readonly #isDirectory = new Map<string, boolean>();

  /** @param element Fills in the placeholders. */
  find(words: readonly PathWord[], element?: Element): Named {
    const files = new Set<string>();
    const directories = new Set<string>();
    const parents = new Set<string>();
    const texts = words.flatMap(({ text, isPattern, isPlace }) => {
      const fill = (quote?: (value: string) => string) =>
        element && hasPlaceholder(text) ? fillPath(text, element, quote) : [text];
      // A name below the directory makes it a parent.
      if (isPlace) return fill().map((it) => `${it}/\0`);
      return isPattern
        ? [...fill(exactPattern).flatMap((it) => this.#expand(it)), ...fill()]
        : fill();
    });
    for (const path of new Set(texts.flatMap((text) => innerPath(text) ?? []))) {
      const stats = statOf(path);
      if (stats?.isFile()) for (const file of [path, ...this.sideFilesOf(path)]) files.add(file);
      else if (stats?.isDirectory()) directories.add(path);
      else parents.add(this.#parentOf(path));
    }
    const isOutermost = (path: string) =>
      ![...path.matchAll(/\//g)].some(({ index }) => directories.has(path.slice(0, index)));
    return {
      files: [...files].filter(isOutermost),
      directories: [...directories].filter(isOutermost),
      parents: [...parents].filter((it) => it !== '.' && !directories.has(it) && isOutermost(it)),
    };
  }

  #parentOf(path: string): string {
    const parent = posix.dirname(path);
    if (!this.#isDirectory.has(parent))
      this.#isDirectory.set(parent, statOf(parent)?.isDirectory() ?? false);
    return parent === '.' || this.#isDirectory.get(parent) ? parent : this.#parentOf(parent);
  }

  sideFilesOf(path: string): Words {
    const parent = path.slice(0, Math.max(0, path.lastIndexOf('/')));
    if (!this.#hasSideNames.has(parent))
      this.#hasSideNames.set(
        parent,
        this.#namesIn(parent, '').some((it) => sideName.test(it)),
      );
    if (!this.#hasSideNames.get(parent)) return [];
    const { dir, base, name: stem, ext } = posix.parse(path);
    const family = families.find(([own]) => own.test(ext))?.[1];
    return [
      ...['.', '-']
        .flatMap((mark) => this.#namesIn(dir, base + mark))
        .filter((it) => addedEnding.test(it.slice(base.length))),
      ...(family
        ? this.#namesIn(dir, `${stem}.`).filter((it) => family.test(it.slice(stem.length)))
        : []),
    ]
      .map((name) => posix.join(dir, name))
      .filter((it) => statOf(it)?.isFile());
  }

  #expand(pattern: string): Words {
    let paths = innerPath(pattern) === undefined ? [] : [''];
    for (const part of posix.normalize(pattern).split('/')) {
      const [start = ''] = part.split(/[*?[]/, 1);
      const matches = (directory: string): Words =>
        this.#namesIn(directory, start)
          .filter((name) => matchesPatterns([part === '**' ? '*' : part], name))
          .map((name) => posix.join(directory, name));
      const below = (directory: string): Words => [
        directory,
        ...matches(directory)
          .filter((it) => statOf(it, false)?.isDirectory() && !isMachineLocal(it))
          .flatMap(below),
      ];
      paths = paths.flatMap(
        part === '**' ? below : start === part ? (it) => posix.join(it, part) : matches,
      );
    }
    return paths;
  }

  #namesIn(directory: string, start: string): Words {
    let names = this.#listings.get(directory);
    if (names === undefined) {
      try {
        names = readdirSync(directory || '.')
          .filter((it) => !isOwnDirectory(it))
          .sort();
      } catch {
        names = [];
      }
      this.#listings.set(directory, names);
    }
    let first = 0;
    for (let end = names.length; first < end;) {
      const middle = (first + end) >> 1;
      if ((names[middle] ?? '') < start) first = middle + 1;
      else end = middle;
    }
    let end = first;
    for (; end < names.length; end++) if (!names[end]?.startsWith(start)) break;
    return names.slice(first, end);
  }
}

/** Returns a function that tests whether a path is one of these, or below one of them. */
export function withinTest(tops: ReadonlySet<string>): (path: string) => boolean {
  return (path) =>
    tops.has(path) || [...path.matchAll(/\//g)].some(({ index }) => tops.has(path.slice(0, index)));
}
