import { group, leaf, type MusterCommand, type Run } from '../../cli/command.ts';

/** What programs get besides their files: passwords and keys, and folders that stay. */
export function define(program: MusterCommand, run: Run): void {
  const secrets = group(program, 'secrets', 'passwords and keys that only programs are told');
  const actions = () => import('./storage-actions.ts');

  leaf(secrets, 'create <name>', 'create a secret; fails if the name is taken', [
    ['muster secrets create DB_PASSWORD', 'prompt for the value without echoing it'],
  ]).action(run(async () => (await actions()).createSecret));

  leaf(secrets, 'set <name>', 'make a secret, or give it another value', [
    ['muster secrets set DB_PASSWORD', 'asks for it, and shows nothing'],
    ['muster secrets set TLS_KEY < key.pem', 'from a file, without its last line end'],
    [
      'muster deploy db --secret DB_PASSWORD -- ./db',
      'then: a program that finds it as a variable',
    ],
  ]).action(run(async () => (await actions()).setSecret));

  leaf(secrets, 'list', 'list the secrets, without their values', [
    ['muster secrets list', 'and what uses them'],
  ]).guestAction(run(async () => (await actions()).listSecrets));

  leaf(secrets, 'remove <name>', 'remove a secret that nothing uses', [
    ['muster secrets remove DB_PASSWORD', 'for good'],
  ]).guestAction(run(async () => (await actions()).removeSecret));

  const volumes = group(program, 'volumes', 'folders that outlive the programs which use them');

  leaf(volumes, 'list', 'list volumes and caches, and where they are', [
    ['muster deploy db --volume data:/data -- ./db', 'makes one'],
    ['muster volumes list', 'on which machine it is'],
  ]).guestAction(run(async () => (await actions()).listVolumes));

  leaf(volumes, 'remove <name>', 'delete a volume or a cache with its files', [
    ['muster volumes remove data', 'asks before it does'],
    ['muster volumes remove data --yes', 'does not ask'],
    ['muster volumes remove local/pip@nas', 'what tasks with --cache pip left on nas'],
  ])
    .option('-y, --yes', 'do not ask')
    .guestAction(run(async () => (await actions()).removeVolume));

  const certificates = group(program, 'certificates', 'your own, for services at your own domain');
  const own = () => import('./storage-actions.ts');

  leaf(
    certificates,
    'create <name> <certificate> <key>',
    'upload a certificate; fails if the name is taken',
    [['muster certificates create home fullchain.pem privkey.pem', 'upload a chain and its key']],
  ).action(run(async () => (await own()).createCertificate));

  leaf(certificates, 'set <name> <certificate> <key>', 'show it, or its next one, on every node', [
    ['muster certificates set home fullchain.pem privkey.pem', 'the files of an ACME client'],
    [
      "certbot renew --deploy-hook 'cd $RENEWED_LINEAGE; muster certificates set home fullchain.pem privkey.pem'",
      'each next one, by itself',
    ],
  ]).action(run(async () => (await own()).setCertificate));

  leaf(certificates, 'list', 'list them, with their names and ends', [
    ['muster certificates list', 'those of the cluster itself are renewed without you'],
  ]).guestAction(run(async () => (await own()).listCertificates));

  leaf(certificates, 'remove <name>', 'show it no more', [
    ['muster certificates remove home', 'its names get certificates of the cluster again'],
  ]).guestAction(run(async () => (await own()).removeCertificate));
}
