/** Command definitions for secrets, volumes and TLS certificates. */

import { group, leaf, type MusterCommand, type Run } from '../command.ts';
import { defineGrants } from '../grants/commands.ts';
import { defineVolumeTransfers } from './transfer-commands.ts';

/** Defines `secrets`, `volumes` and `certificates`. */
export function define(program: MusterCommand, run: Run): void {
  const secrets = group(program, 'secrets', 'manage secrets');
  const actions = () => import('./actions.ts');

  leaf(secrets, 'create <name>', 'create a secret; fails if the name is taken', [
    ['muster secrets create DB_PASSWORD', 'prompt for the value without echoing it'],
  ]).action(run(async () => (await actions()).createSecret));

  leaf(secrets, 'set <name>', 'create a secret or replace its value', [
    ['muster secrets set DB_PASSWORD', 'prompt for the value without echoing it'],
    ['muster secrets set TLS_KEY < key.pem', 'read from a file; a final newline is removed'],
    ['muster deploy db --secret DB_PASSWORD -- ./db', 'pass it as an environment variable'],
  ]).action(run(async () => (await actions()).setSecret));

  leaf(secrets, 'list', 'list secrets, without their values', [
    ['muster secrets list', 'includes the services that use them'],
  ]).remoteAction(run(async () => (await actions()).listSecrets));

  leaf(secrets, 'remove <name>', 'remove an unused secret', [
    ['muster secrets remove DB_PASSWORD', 'this cannot be undone'],
  ]).remoteAction(run(async () => (await actions()).removeSecret));

  defineGrants(secrets, 'secret', run);

  const volumes = group(program, 'volumes', 'manage persistent volumes and caches');

  leaf(volumes, 'list', 'list volumes and caches with their nodes and sizes', [
    ['muster deploy db --volume data:/data -- ./db', 'create a volume'],
    ['muster volumes list', 'see which node holds it'],
  ]).remoteAction(run(async () => (await actions()).listVolumes));

  leaf(volumes, 'show <name>', 'show a volume or cache, its backup and its last operation', [
    ['muster volumes show data', 'includes the reason for a failed backup'],
  ]).remoteAction(run(async () => (await actions()).showVolume));

  leaf(volumes, 'remove <name>', 'delete a volume or cache and its files', [
    ['muster volumes remove data', 'prompt for confirmation'],
    ['muster volumes remove data --yes', 'skip the prompt'],
    ['muster volumes remove local/pip@nas', 'delete the pip cache on node nas'],
  ])
    .option('-y, --yes', 'skip the confirmation prompt')
    .remoteAction(run(async () => (await actions()).removeVolume));

  defineVolumeTransfers(volumes, run);
  defineGrants(volumes, 'volume', run);

  const certificates = group(program, 'certificates', 'manage TLS certificates for custom domains');
  const certificateActions = () => import('./actions.ts');

  leaf(
    certificates,
    'create <name> <certificate> <key>',
    'upload a certificate; fails if the name is taken',
    [['muster certificates create home fullchain.pem privkey.pem', 'upload a chain and its key']],
  ).action(run(async () => (await certificateActions()).createCertificate));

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
  ).action(run(async () => (await certificateActions()).setCertificate));

  leaf(certificates, 'list', 'list uploaded certificates with their hostnames and expiry dates', [
    ['muster certificates list', 'certificates from the cluster CA renew automatically'],
  ]).remoteAction(run(async () => (await certificateActions()).listCertificates));

  leaf(certificates, 'remove <name>', 'remove an uploaded certificate', [
    ['muster certificates remove home', 'its hostnames fall back to the cluster CA'],
  ]).remoteAction(run(async () => (await certificateActions()).removeCertificate));
}
