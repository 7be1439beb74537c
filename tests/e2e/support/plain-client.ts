/** Presents stolen credentials with curl, which has none of the checks of Muster's own client. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { MusterNode } from './muster-node.ts';

interface Presented {
  readonly certificate?: { readonly key: string; readonly cert: string };
  readonly header?: string;
}

/** Returns whether the API server of the node responds to a GET request with a success. */
export async function isAccepted(
  { machine }: MusterNode,
  path: string,
  { certificate, header }: Presented,
): Promise<boolean> {
  const file = join(machine.directory, 'stolen.pem');
  if (certificate) await writeFile(file, certificate.key + certificate.cert);
  const { exitCode } = await machine.execute('curl', [
    '-ksf',
    ...(certificate ? ['--cert', file] : []),
    ...(header ? ['--header', header] : []),
    `https://127.0.0.1:7443${path}`,
  ]);
  return exitCode === 0;
}
