/** Handlers for `muster controllers` and `muster promote`. */
import { join, resolve } from 'node:path';
import { transferLeadership as transferTo } from '../../client/rolling-upgrade.ts';
import type {
  ControllerStateView,
  ControllersView,
  PromotionView,
} from '../../core/high-availability/api.ts';
import { formerSettingsDirectory } from '../../core/high-availability/backups/model/archives.ts';
import { printable } from '../../lib/printable.ts';
import { readRecoveryKey } from '../backups/actions.ts';
import type { Cli } from '../cli.ts';
import { requireConfirmation } from '../prompt.ts';
import { timeAndAge, viewOf, yesNo } from '../render/column.ts';

type Arguments = readonly string[];

const controllerView = viewOf<ControllerStateView>('name', {
  name: {},
  leader: { as: yesNo },
  voter: { as: yesNo },
  online: { as: yesNo, tone: (it) => (it.online ? 'plain' : 'danger') },
  lag: {},
  version: {},
  https: { title: 'address' },
  id: [],
  problem: [],
});

async function noteFailover(cli: Cli, view: ControllersView): Promise<void> {
  await cli.note(`Survives the loss of any one controller: ${yesNo(view.survives_failure)}`);
  if (view.stable_name !== null)
    await cli.note(`The leader is reachable as ${printable(view.stable_name)}`);
  for (const warning of view.warnings) await cli.note(printable(warning));
  if (view.controllers.length > 1) return;
  await cli.note(
    view.engine === 'postgres'
      ? 'For automatic failover, add a node: muster controllers add NODE'
      : 'For automatic failover, add two nodes: muster controllers add NODE NODE',
  );
}

export async function listControllers(cli: Cli): Promise<void> {
  const view = await cli.request('GET /controllers');
  await cli.showList(controllerView, view.controllers, 'no controllers');
  await noteFailover(cli, view);
}

export async function addControllers(cli: Cli, nodes: Arguments): Promise<void> {
  await cli.note('Checking the nodes and copying the cluster state. This can take a minute.');
  const view = await cli.request('POST /controllers', { nodes: [...nodes] });
  await cli.showChanges(
    controllerView,
    view.controllers,
    `Added ${names(nodes)} to the controllers.`,
  );
  await noteFailover(cli, view);
}

export async function removeController(cli: Cli, [id = '']: Arguments): Promise<void> {
  const view = await cli.request('DELETE /controllers/:id', { id });
  await cli.showChanges(controllerView, view.controllers, `Removed ${id} from the controllers.`);
  await noteFailover(cli, view);
  await cli.note(
    'The node deletes its keys when it is next online. If the machine was stolen, run: muster ca regen --compromised',
  );
}

/** Waits until the controller has taken over. Rejects with TIMEOUT. */
export async function transferLeadership(cli: Cli, [node = '']: Arguments): Promise<void> {
  await cli.note(`${printable(await transferTo(cli, node))} is the leader.`);
}

interface PromoteOptions {
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly from?: string;
  readonly keyFile?: string;
}

/** Returns 1 if the user declines. */
export async function promote(cli: Cli, _: Arguments, options: PromoteOptions): Promise<number> {
  const client = await cli.localClient();
  const from = options.from === undefined ? {} : { from: resolve(options.from) };
  const force = options.force === true;
  const plan = await client.promote({ ...from, force, dry_run: true });
  const { backup } = plan;
  await cli.note((backup ? backupPlan(plan, backup) : promotionPlan(plan)).join('\n'));
  if (
    !options.yes &&
    !(await requireConfirmation(cli, 'promoting this node requires confirmation'))
  )
    return 1;
  const fromBackup = backup && {
    from: backup.path,
    recovery_key: await readRecoveryKey(cli, options.keyFile, 'muster promote --yes'),
  };
  const { unknown_nodes: unknown = [] } = await client.promote({ ...fromBackup, force });
  await cli.note(
    'This node is now the only controller. Add others with: muster controllers add NODE',
  );
  if (backup) await cli.note(nextSteps(cli.home, unknown).join('\n'));
  return 0;
}

function missingFilesWarning(count: number | null): string {
  const fact =
    count === null ? 'It may lack some task files' : `Task files that it has not copied: ${count}`;
  return `${fact}. They are fetched from reachable controllers, and are otherwise lost.`;
}

const names = (all: readonly string[]) => all.map((name) => printable(name)).join(', ');

function backupPlan(
  { dropped_controllers: dropped }: PromotionView,
  { path, created_at: createdAt, newer_on: newerOn }: NonNullable<PromotionView['backup']>,
): readonly string[] {
  return [
    `This node will replace ${names(dropped)} as the controller, from the backup ${printable(path)}`,
    createdAt === null
      ? 'All changes since the backup are lost.'
      : `The backup was created at ${timeAndAge(createdAt)}. Later changes are lost.`,
    ...(newerOn === null
      ? []
      : [`Node ${printable(newerOn)} has a newer backup, so promote that node instead.`]),
    '  - Services, volumes and secrets are the exception: the trusted workers have their newer records.',
    '  - Tasks that finished since then run again. Tasks that started since then keep running as orphans.',
    '  - Nodes that joined since then must join again. Removed nodes, users and keys are valid again.',
    '  - The output files of finished tasks, and the volumes on the old controller, are not in the backup.',
    'This node keeps its identity, settings, volumes and running work.',
    'Continue only if the controller’s machine is off. If it is still running, tasks may run twice.',
  ];
}

function nextSteps(home: string, unknown: readonly string[]): readonly string[] {
  return [
    'The other nodes follow automatically. List work that the backup did not know with: muster tasks orphans',
    `The old controller’s settings, such as single sign-on, were not applied. Review them in ${join(home, formerSettingsDirectory)}`,
    ...(unknown.length === 0
      ? []
      : [
          `These nodes joined after the backup: ${names(unknown)}`,
          '  For each, run `muster nodes invite` here. On that node, run `muster system down`, then `muster join --new-identity CODE`.',
        ]),
  ];
}

function promotionPlan(plan: PromotionView): readonly string[] {
  return [
    `This node will become the only controller. These nodes lose the role: ${names(plan.dropped_controllers)}`,
    plan.last_contact === null
      ? 'It has had no contact with a leader since it started. Changes that it did not receive before then are lost.'
      : `It last matched the leader at ${timeAndAge(plan.last_contact)}. Later changes are lost.`,
    ...(plan.missing_files === 0 ? [] : [missingFilesWarning(plan.missing_files)]),
    ...(plan.newer_controllers.length === 0
      ? []
      : [
          `These controllers have a newer copy, so promote one of them instead: ${names(plan.newer_controllers)}`,
        ]),
    'Continue only if the leader’s machine is off. If it is still running, tasks may run twice.',
  ];
}
