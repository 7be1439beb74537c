/** Fills a cluster of the nodes `nas`, `pi` and `retired` with a record of every kind. */
import type { CollectionName } from '../../../src/domain/cluster/collection-names.ts';
import type { Installation } from '../installation.ts';

/** The collections that `populate` need not fill, with the reason. */
export const exemptions: Readonly<Partial<Record<CollectionName, string>>> = {
  'array-items': 'is newer than the baseline',
  'array-pages': 'is newer than the baseline',
  deleted_files: 'needs several controllers; only its ids are read',
  fetched_outputs: 'is newer than the baseline',
  journal: 'needs several controllers',
  last_seen: 'is newer than the baseline',
  only_copies: 'is newer than the baseline',
  package_locks: 'is newer than the baseline',
  persistent_regions: 'is newer than the baseline',
  pool_workers: 'exists only while a worker of a pool runs',
  sleeping_nodes: 'needs a machine that can suspend',
  'stale-volumes': 'exists only until a node has deleted the outdated copy of a volume',
  untrusted_uploads: 'exists only while a lent node returns the files of a task',
  volume_activations: 'exists only during the promotion of a copy',
  volume_restores: 'exists only during a restore',
};

export const password = 'correct horse battery';
export const controllerAddress = '127.0.80.1';
export const apiUrl = `https://${controllerAddress}:7443/api/v1`;
/** Returns the command that starts a session with a password. */
export const signIn = (cookieFile: string) =>
  `curl -fsS --cacert ca.pem -c ${cookieFile} ${apiUrl}/session --json '${JSON.stringify({ name: 'ben', password })}'`;

const compose = (image: string) => `services:
  db:
    image: ${image}
    command: [sleep, "9999"]
    init: true
    restart: always
    environment: {LEVEL: info}
    healthcheck: {test: [CMD, "true"], interval: 1s}
    secrets: [token]
    volumes: ["data:/data", "./uploads:/uploads"]
secrets: {token: {file: ./token}}
volumes: {data: {}}
`;

const policy = `[[rule]]
name = "small-tasks"
message = "Only admins may use more than 4 CPUs."
mode = "enforce"
admit = "task.cpus <= 4"
`;

const accounts = [
  `echo ${password} | muster users create ben --role submitter`,
  'muster users limit ben --weight 2 --max-running 20',
  `echo ${password} | muster users create eve --role viewer; muster users remove eve --yes`,
  'muster users invite carl',
  'muster keys create --name ci --role submitter --expires 90d -q >ci.key',
  'muster keys create --name old --role viewer -q >old.key; muster keys remove old --yes',
  'muster console -q',
  `muster ca show --pem >ca.pem; ${signIn('cookies')}`,
  'echo hunter2 | muster secrets set TOKEN; muster secrets grant TOKEN user:ben',
  `echo '${policy}' >policy.toml; muster apply -f policy.toml`,
];

const machines = [
  'muster nodes label pi rack=2; muster nodes price pi 0.35',
  'muster nodes invite pc --lent',
  'muster nodes remove retired --yes',
  'mkdir -m 777 share; muster shares create "$PWD/share" --as media --write',
  'muster pools add cloud --provider command --max 1 -- /bin/true; muster pools pause cloud',
  'muster alerts rules set tasks_failed --threshold 0',
  'muster alerts silences create --rule gpu_hot --for 1d --note summer',
  'muster alerts channels create command --no-test -- /bin/false',
  'muster mem alloc 1m --replicas 2 --lease 1h',
  'muster mem alloc 1m --on pi --persist -q >region; echo kept | muster mem write "$(cat region)"',
];

const tasks = [
  'echo input >in.txt',
  'muster run --name copy --reuse --input in.txt --output out.txt -- cp -v in.txt out.txt',
  'muster run --on nas --cache pip --mount media:/media:rw -- touch /media/file',
  `! muster run --name train --checkpoint ckpt -- sh -c 'echo 1 >ckpt/step; exit 3'`,
  `! muster map 'test {} = a' ::: a b`,
  `muster run --every '0 3 29 2 *' --name leap -- true`,
  'muster run --detach --name long --on pi --cpus 0.1 --timeout 1h --notify all --notify-on running -- sleep 9999',
  // A node rejects the update until it has recorded the attempt.
  'until muster tasks list --name long --state running -q | grep -q .; do sleep 0.2; done',
  'muster tasks update long --timeout 12h',
  `head -c 3000000 /dev/zero | muster run --detach --name next --after long:any --stdin --input in.txt -- sh -c 'cat in.txt; wc -c'`,
  'MUSTER_API_KEY=$(cat ci.key) muster run --input in.txt -- true',
  'muster slurm install "$PWD/slurm"; slurm/sbatch --chdir "$PWD/share" --hold --wrap true',
];

const applications = (image: string) => [
  `muster deploy web --on pi --cpus 0.1 --port http --domain web.example.net --input in.txt -- python3 -m http.server '$PORT'`,
  'muster services update web --secret TOKEN',
  `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=home.example.org \
    -addext subjectAltName=DNS:home.example.org -days 365 -keyout home.key -out home.pem`,
  'muster certificates create home home.pem home.key',
  `mkdir -p shop/uploads; cd shop; echo s3cret >token; echo cat >uploads/photo
   echo '${compose(image)}' >compose.yaml; muster deploy`,
  'cp -r shop blog; cd blog; muster deploy; muster rm blog --yes',
  `muster exec shop-db -- sh -c 'echo saved >/data/row'`,
  `muster pull ${image}; muster services outdated; muster services outdated --every @yearly`,
  `muster run --on pi --volume notes:/notes -- sh -c 'echo note >/notes/file'`,
  'muster volumes replicate notes --to nas --every 1d',
];

const backups = [
  `echo ${password} | muster secrets set RESTIC_PASSWORD`,
  `mkdir usb; chown 12345 usb; muster backup shop --to "$PWD/usb" --schedule @yearly --exclude '*.tmp'`,
  `muster exec shop-db -- sh -c 'echo replaced >/data/row'; muster restore shop --yes`,
  'muster auto-backup run; muster recovery-key show -q >recovery.key',
  // A controller saves the usage totals when it stops.
  'muster down; muster up --detach',
];

/** Leaves keys, handles and the repository `usb` in the working directory of the scripts. */
export async function populate(nas: Installation, image: string): Promise<void> {
  for (const script of [...accounts, ...machines, ...tasks, ...applications(image), ...backups])
    await nas.run(script);
}
