/** Starts Debian's Slurm with one node in a private network. */
import { randomBytes } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { address, type privateNetwork } from './private-network.ts';

type Network = Pick<
  Awaited<ReturnType<typeof privateNetwork>>,
  'directory' | 'run' | 'serve' | 'ready'
>;

export const slurmVariables = (directory: string) => ({
  SLURM_CONF: join(directory, 'slurm.conf'),
});

const [host = ''] = hostname().split('.');

interface SlurmOptions {
  readonly cpus: number;
  /** The partition's line in slurm.conf, after `PartitionName=`. */
  readonly partition: string;
  /** Also starts the database that `sacct` reads. */
  readonly hasAccounting?: boolean;
}

/** The node is named `n1`. The scheduler runs without its default delays. */
export async function startSlurm(
  network: Network,
  { cpus, partition, hasAccounting }: SlurmOptions,
): Promise<void> {
  const { directory, run } = network;
  const accounting = `AccountingStorageType=accounting_storage/slurmdbd
AccountingStorageHost=${address}
AccountingStoragePass=${directory}/munge.sock`;
  const configuration = `ClusterName=muster
SlurmctldHost=${host}(${address})
AuthInfo=socket=${directory}/munge.sock
SlurmUser=root
StateSaveLocation=${directory}/state
SlurmdSpoolDir=${directory}/spool
SlurmctldPidFile=${directory}/slurmctld.pid
SlurmdPidFile=${directory}/slurmd.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_Core
SchedulerParameters=sched_min_interval=2,batch_sched_delay=0,sched_interval=1
DependencyParameters=kill_invalid_depend
SlurmdParameters=config_overrides
ReturnToService=2
NodeName=n1 NodeHostname=${host} NodeAddr=${address} CPUs=${cpus} RealMemory=8000
PartitionName=${partition} Nodes=n1 State=UP
${hasAccounting ? accounting : ''}
`;
  await writeFile(join(directory, 'slurm.conf'), configuration);
  await writeFile(join(directory, 'munge.key'), randomBytes(1024), { mode: 0o600 });
  for (const name of ['state', 'spool']) await mkdir(join(directory, name));
  const files = ['key', 'pid', 'seed'].map((name) => `--${name}-file=${directory}/munge.${name}`);
  const socket = `--socket=${directory}/munge.sock`;
  network.serve('munged', 'munged', '--foreground', '--force', socket, ...files);
  await network.ready('munged', async () => (await run('munge', '--no-input', socket)) !== '');
  if (hasAccounting) await startAccounting(network);
  network.serve('slurmctld', 'slurmctld', '-D', '-i');
  network.serve('slurmd', 'slurmd', '-D', '-N', 'n1');
  await network.ready('slurmd', async () =>
    (await run('sinfo', '-h', '-o', '%T')).includes('idle'),
  );
}

async function startAccounting(network: Network): Promise<void> {
  const { directory, run } = network;
  const configuration = `AuthInfo=socket=${directory}/munge.sock
DbdHost=${host}
SlurmUser=root
PidFile=${directory}/slurmdbd.pid
StorageType=accounting_storage/mysql
StorageHost=127.0.0.1
StorageUser=root
`;
  await writeFile(join(directory, 'slurmdbd.conf'), configuration, { mode: 0o600 });
  const listens = (port: number) => async () =>
    (await run('ss', '-Hltn', `sport = ${port}`)) !== '';
  const database = [
    '--no-defaults',
    '--user=root',
    '--skip-grant-tables',
    `--datadir=${directory}/database`,
  ];
  await run('mariadb-install-db', ...database, '--force');
  network.serve('mariadbd', 'mariadbd', ...database, `--socket=${directory}/database.sock`);
  await network.ready('mariadbd', listens(3306));
  network.serve('slurmdbd', 'slurmdbd', '-D');
  await network.ready('slurmdbd', listens(6819));
}
