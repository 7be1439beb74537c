/** Starts a temporary Garage server, an implementation of S3, for tests. */
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { missingPackages, systemPath } from '../setup/system-packages.js';
import { until } from './until.ts';

/** The reason to skip tests that need S3, or false. */
export const garageSkipReason = missingPackages(['garage']).length > 0 && 'garage is not installed';

export interface TestGarage {
  /** Has one empty bucket, named `files`. */
  readonly endpoint: string;
  readonly region: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  stop(): Promise<void>;
}

/**
 * The server exits if this process does.
 * @param machine The address of a test machine, and a process in its network namespace.
 */
export async function startGarage(machine?: {
  readonly host: string;
  readonly pid: number;
}): Promise<TestGarage> {
  // A loopback address that is unique to this process.
  const host = machine?.host ?? `127.99.${(process.pid >> 8) % 256}.${process.pid % 256}`;
  const directory = await mkdtemp(join(tmpdir(), 'muster-garage-'));
  const hex = (bytes: number) => randomBytes(bytes).toString('hex');
  const region = 'garage';
  const accessKeyId = `GK${hex(12)}`;
  const secretAccessKey = hex(32);
  const config = [
    ...[`metadata_dir = "${directory}/meta"`, `data_dir = "${directory}/data"`],
    ...['db_engine = "sqlite"', 'replication_factor = 1'],
    ...[
      `rpc_bind_addr = "${host}:13901"`,
      `rpc_public_addr = "${host}:13901"`,
      `rpc_secret = "${hex(32)}"`,
    ],
    ...['[s3_api]', `s3_region = "${region}"`, `api_bind_addr = "${host}:13900"`],
  ];
  const path = join(directory, 'garage.toml');
  await writeFile(path, config.join('\n'), { mode: 0o600 });
  const env = { PATH: systemPath(), GARAGE_CONFIG_FILE: path };
  const command = [...(machine ? ['nsenter', `--target=${machine.pid}`, '--net'] : []), 'garage'];
  const garage = async (...args: string[]) =>
    (await promisify(execFile)('env', [...command, ...args], { env })).stdout;
  const server = spawn('setpriv', ['--pdeathsig=KILL', '--', ...command, 'server'], {
    env,
    stdio: 'ignore',
  });
  await until('garage has started', () => garage('status').catch(() => false));
  const [nodeId = ''] = (await garage('node', 'id', '--quiet')).split('@');
  await garage('layout', 'assign', '--zone', 'test', '--capacity', '1G', nodeId);
  await garage('layout', 'apply', '--version', '1');
  await garage('bucket', 'create', 'files');
  await garage('key', 'import', '--yes', accessKeyId, secretAccessKey);
  await garage('bucket', 'allow', '--read', '--write', 'files', '--key', accessKeyId);
  return {
    endpoint: `http://${host}:13900`,
    region,
    accessKeyId,
    secretAccessKey,
    async stop() {
      if (server.kill('SIGKILL')) await once(server, 'exit');
      await rm(directory, { recursive: true, force: true });
    },
  };
}
