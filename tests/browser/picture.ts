/** Takes the screenshots of the console for the README and the guides (`npm run picture`). */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../support/until.ts';
import { startDemoCluster } from './demo-cluster.ts';
import { type MusterHome, startMuster } from './muster-home.ts';
import { launchBrowser, openPage } from './test-browser.ts';

const repository = join(import.meta.dirname, '..', '..');
const browser = await launchBrowser();

const notesProject = `name: notes
services:
  web:
    command: python3 -m http.server --directory /data 8000
    ports: ["8000"]
    volumes: ["data:/data"]
  cache:
    command: redis-server --save ''
volumes:
  data:
`;

/** Saves a page as `docs/FILE`, once it shows all of the texts. */
async function capture(
  signinLink: string,
  path: string,
  file: string,
  texts: readonly (string | RegExp)[],
  height = 800,
): Promise<void> {
  const page = await openPage(browser, signinLink, [], { viewport: { width: 1366, height } });
  await page.goto(new URL(path, signinLink).href);
  for (const text of texts) await page.getByText(text).first().waitFor();
  await page.screenshot({ path: join(repository, 'docs', file) });
  await page.context().close();
}

/** The README's picture needs GPUs, so its machines are simulated. */
async function captureForReadme(): Promise<void> {
  const demo = await startDemoCluster();
  try {
    const texts = ['thumbnails', 'RTX 3060', 'photos.local', 'Nothing needs attention'];
    await capture(await demo.signinLink(), '/', 'console.png', texts);
  } finally {
    await demo.stop();
  }
}

/** The guides' pictures show real nodes, which share this machine. */
async function captureForGuides(): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-picture-'));
  const desktop = await startMuster('127.64.0.1', undefined, { MUSTER_NAME: 'desktop' });
  const { muster } = desktop;
  const nodes: MusterHome[] = [desktop];
  const show = async (path: string, file: string, ...texts: readonly (string | RegExp)[]) =>
    capture(await desktop.signinLink(), path, `guides/${file}`, texts);
  try {
    for (const name of ['laptop', 'nas']) {
      const address = `127.64.0.${nodes.length + 1}`;
      const node = await startMuster(address, '127.64.0.1', { MUSTER_NAME: name });
      nodes.unshift(node);
      await until(`${name} is approved`, () => muster('nodes', 'approve', name, '--yes'));
      await node.started();
    }

    const input = join(repository, 'examples/sweep/train.py');
    const grid = [':::', '0.003', '0.01', '0.03', '0.1', '0.3', ':::', '0', '0.5', '0.7', '0.9'];
    const command = 'python3 train.py --lr {1} --momentum {2} --epochs 8000';
    await muster(
      'map',
      '--name',
      'sweep',
      '--input',
      input,
      '--checkpoint',
      'ckpt',
      command,
      ...grid,
    );
    await show('/arrays/g1', 'job-arrays.png', '20 of 20 done', 'laptop');

    await writeFile(join(directory, 'compose.yaml'), notesProject);
    await muster('deploy', '--file', join(directory, 'compose.yaml'));
    await writeFile(join(directory, 'password'), 'an example');
    await muster('secrets', 'create', 'RESTIC_PASSWORD', join(directory, 'password'));
    await muster('backup', 'notes', '--to', 'nas', '--schedule', '@daily');
    await muster('backup', 'notes');
    await show('/projects/notes', 'compose.png', 'Ready to accept connections');
    await show(
      '/projects/notes?tab=backups',
      'application-backups.png',
      'Back up now',
      'notes_data',
    );

    await muster('deploy', 'wiki', '--detach', '--', 'python3', '-m', 'wiki');
    await show('/overview', 'console.png', /Service wiki/, 'notes');
  } finally {
    for (const node of nodes) await node.stop();
    await rm(directory, { recursive: true });
  }
}

/** The tutorial's picture has the two sweeps of the tutorial. */
async function captureForTutorial(): Promise<void> {
  const node = await startMuster('127.64.0.1', undefined, { MUSTER_NAME: 'desktop' });
  const flags = [
    '--name',
    'sweep',
    '--input',
    join(repository, 'examples/sweep/train.py'),
    '--checkpoint',
    'ckpt',
    '--discard-changes',
  ];
  const command = 'python3 train.py --lr {1} --momentum {2}';
  try {
    for (const rates of [
      ['0.01', '0.1'],
      ['0.03', '0.3'],
    ])
      await node.muster('map', ...flags, command, ':::', ...rates, ':::', '0', '0.9');
    await capture(
      await node.signinLink(),
      '/arrays/g2?order=loss',
      'tutorials/parameter-sweep.png',
      ['8 items of 2 job arrays'],
      1000,
    );
  } finally {
    await node.stop();
  }
}

try {
  await captureForTutorial();
  await captureForReadme();
  await captureForGuides();
} finally {
  await browser.close();
}
