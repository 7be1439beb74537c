/** Writes small signed and forged releases. Running one creates a file with the suffix `.ran`. */
import { generateKeyPairSync, hash, type KeyObject } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { checksumTrailer, checksumTrailerBytes, type Platform } from '../../lib/executable.ts';
import { markUnsigned, signExecutable } from './signed-file.ts';
import { publicKeyOf } from './signing-keys.ts';

interface Release {
  readonly key: KeyObject;
  readonly platform: Platform;
  readonly version: string;
}

const scriptOf = (path: string) => `#!/bin/sh\n# original\ntouch ${path}.ran\nexit\n`;
const otherKey = generateKeyPairSync('ed25519').privateKey;

export async function writeRelease(path: string, release: Release): Promise<void> {
  await writeFile(path, scriptOf(path), { mode: 0o755 });
  await signExecutable(path, release, release.key);
}

/** Writes a release, edits it and repairs its checksum, as an attacker would. */
async function writeEdited(path: string, release: Release, edit: (text: string) => string) {
  await writeRelease(path, release);
  const text = edit((await readFile(path, 'utf8')).slice(0, -checksumTrailerBytes));
  await writeFile(path, text + checksumTrailer(hash('sha256', text)));
}

interface Forgery {
  /** Writes a file that imitates `release`, which must be for linux-x64. */
  readonly write: (path: string, release: Release) => Promise<void>;
  readonly error: RegExp;
}

const invalid = /signature of the executable is not valid/;

export const forgeries: Readonly<Record<string, Forgery>> = {
  'an empty file': { write: (path) => writeFile(path, ''), error: /or is corrupt/ },
  'a corrupt file': {
    write: async (path, release) => {
      await writeRelease(path, release);
      await writeFile(path, (await readFile(path, 'utf8')).replace('original', 'modified'));
    },
    error: /or is corrupt/,
  },
  'an unsigned file': {
    write: (path, release) => writeRelease(path, release).then(() => markUnsigned(path)),
    error: /is not signed/,
  },
  'modified content': {
    write: (path, release) =>
      writeEdited(path, release, (text) => text.replace('original', 'modified')),
    error: invalid,
  },
  'modified content with a matching hash': {
    write: (path, release) => {
      const script = scriptOf(path).replace('original', 'modified');
      return writeEdited(path, release, (text) =>
        text.replace(scriptOf(path), script).replace(/[0-9a-f]{64}/, hash('sha256', script)),
      );
    },
    error: invalid,
  },
  'a modified version': {
    write: (path, release) =>
      writeEdited(path, { ...release, version: '0.0.1' }, (text) =>
        text.replace(' 0.0.1 ', ' 9.0.1 '),
      ),
    error: invalid,
  },
  'a modified platform': {
    write: (path, release) =>
      writeEdited(
        path,
        { ...release, platform: 'linux-arm64' },
        (text) => `${text.replace(' linux-arm64 ', ' linux-x64 ')}  `,
      ),
    error: invalid,
  },
  'a signature that only names the pinned key': {
    write: (path, release) =>
      writeEdited(path, { ...release, key: otherKey }, (text) =>
        text.replace(publicKeyOf(otherKey), publicKeyOf(release.key)),
      ),
    error: invalid,
  },
  'another key': {
    write: (path, release) => writeRelease(path, { ...release, key: otherKey }),
    error: /signed with an untrusted key/,
  },
  'another platform': {
    write: (path, release) => writeRelease(path, { ...release, platform: 'linux-x64-musl' }),
    error: /is for another platform/,
  },
};
