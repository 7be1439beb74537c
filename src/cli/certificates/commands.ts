/** Command definitions for the TLS certificates of custom domains. */

import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `certificates`. */
export function define(program: MusterCommand, run: Run): void {
  const certificates = group(program, 'certificates', 'manage TLS certificates for custom domains');
  const actions = () => import('./actions.ts');

  leaf(
    certificates,
    'create <name> <certificate> <key>',
    'upload a certificate; fails if the name is taken',
    [['muster certificates create home fullchain.pem privkey.pem', 'upload a chain and its key']],
  ).action(run(async () => (await actions()).createCertificate));

  leaf(
    certificates,
    'set <name> <certificate> <key>',
    'upload or replace a certificate on all gateways',
    [
      [
        'muster certificates set home fullchain.pem privkey.pem',
        'use the files from an ACME client',
      ],
      [
        "certbot renew --deploy-hook 'cd $RENEWED_LINEAGE; muster certificates set home fullchain.pem privkey.pem'",
        'upload every renewal automatically',
      ],
    ],
  ).action(run(async () => (await actions()).setCertificate));

  leaf(certificates, 'list', 'list uploaded certificates with their hostnames and expiry dates', [
    ['muster certificates list', 'certificates from the cluster CA renew automatically'],
  ]).remoteAction(run(async () => (await actions()).listCertificates));

  leaf(certificates, 'remove <name>', 'remove an uploaded certificate', [
    ['muster certificates remove home', 'its hostnames fall back to the cluster CA'],
  ]).remoteAction(run(async () => (await actions()).removeCertificate));
}
