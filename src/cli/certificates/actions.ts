/** Handlers for `muster certificates`. */

import type { CertificateView } from '../../apps/gateway/api.ts';
import { type Cli, changing, listing } from '../cli.ts';
import { readTextArgument } from '../prompt.ts';
import { viewOf } from '../render/column.ts';
import { requireUnusedName } from '../secrets/actions.ts';

type Arguments = readonly string[];

const certificateView = viewOf<CertificateView>('name', {
  name: {},
  hosts: { value: (it) => it.hosts.join(', '), mayShrink: true },
  valid_until: { title: 'valid until' },
  issuer: { mayShrink: true },
  changed_at: [],
});

export const listCertificates = listing(
  certificateView,
  (cli) => cli.request('GET /certificates'),
  'no uploaded certificates; names such as web.local use certificates from the cluster CA',
);
export const removeCertificate = changing(
  certificateView,
  (cli, id) => cli.request('DELETE /certificates/:id', { id }),
  ({ name }) => `removed the certificate ${name}`,
);

export async function createCertificate(cli: Cli, args: Arguments): Promise<void> {
  await requireUnusedName(cli, 'certificates', args[0] ?? '');
  await setCertificate(cli, args);
}

export async function setCertificate(
  cli: Cli,
  [name = '', certificatePath = '', keyPath = '']: Arguments,
): Promise<void> {
  const pem = await readTextArgument(certificatePath);
  const upload = { name, certificate_pem: pem, key_pem: await readTextArgument(keyPath) };
  const stored = await cli.request('POST /certificates', upload);
  await cli.showChange(
    certificateView,
    stored,
    `stored the certificate ${name} for ${stored.hosts.join(', ')}`,
  );
  if (pem.split('BEGIN CERTIFICATE').length > 2) return;
  await cli.note(
    'muster: the file contains no intermediate certificates; if browsers reject it, upload fullchain.pem',
  );
}
