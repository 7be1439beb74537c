/** Builds the image of the GPU self-test. It has the host's C library, and no part of a GPU driver. */
import { hash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { runProgram } from '../../lib/system/programs.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import type { ImageSource } from '../ports.ts';

/** The libraries that drivers expect in every image. */
const baseLibraries = [
  'libdl.so.2',
  'libm.so.6',
  'libpthread.so.0',
  'librt.so.1',
  'libgcc_s.so.1',
  'libstdc++.so.6',
];

export async function gpuTestImage(): Promise<Pick<ImageSource, 'name' | 'archive'>> {
  const linked = (await runProgram('ldd', [process.execPath])).match(/\/\S+/g) ?? [];
  const directory = dirname(linked.find((path) => path.includes('/libc.')) ?? '/lib/libc');
  const files: Record<string, Buffer> = {};
  for (const path of [...linked, ...baseLibraries.map((name) => join(directory, name))]) {
    const content = await readFile(path).catch(() => undefined);
    if (content) files[path.slice(1)] = content;
  }
  const layer = tarOf(files);
  const json = (value: unknown) => Buffer.from(JSON.stringify(value));
  const archive = tarOf({
    'manifest.json': json([{ Config: 'config.json', RepoTags: null, Layers: ['layer.tar'] }]),
    'config.json': json({
      architecture: process.arch.replace('x64', 'amd64'),
      os: 'linux',
      config: { Env: [`LD_LIBRARY_PATH=${directory}`] },
      rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
    }),
    'layer.tar': layer,
  });
  const fetch = async () => Readable.from([archive], { objectMode: false });
  return { name: 'gpu-self-test', archive: { sha256: hash('sha256', archive), fetch } };
}

function tarOf(files: Readonly<Record<string, Buffer>>): Buffer {
  const blocks = Object.entries(files).flatMap(([name, content]) => [
    tarHeader({ name: Buffer.from(name), sizeBytes: content.length, mode: 0o755 }),
    Buffer.concat([content], paddedBytes(content.length)),
  ]);
  return Buffer.concat([...blocks, tarEnd]);
}
