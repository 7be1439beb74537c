/** Obtains the consent of the person who deploys a project, with one prompt wherever possible. */

import { setTimeout } from 'node:timers/promises';
import type { Cli } from '../../../cli/cli.ts';
import { canPrompt, confirm } from '../../../cli/prompt.ts';
import { readLocalMembership } from '../../../daemon/cli/up-down.ts';
import { confirmedDigest } from '../../../domain/nodes/lending-rules.ts';
import { changeProject } from '../../../nodes/lending/cli/actions.ts';
import type { ProjectPlanView } from '../api.ts';
import { confirmationOf, confirmCommand } from '../model/access.ts';
import { confirmProjectCommand } from '../model/confirmation.ts';
import type { ComposeOptions } from './commands.ts';

const reportPollMs = 100;
const reportTriesMax = 100;

type Permission = ProjectPlanView['permissions'][number];

/** Whether a machine's owner grants the permission, for the digest of the complete request. */
export const isOwnerConfirmation = ({ command }: Permission) =>
  command.startsWith(confirmProjectCommand);

export class Consent {
  readonly #cli: Cli;
  readonly #options: ComposeOptions;
  readonly #confirmed = new Set<string>();

  constructor(cli: Cli, options: ComposeOptions) {
    this.#cli = cli;
    this.#options = options;
  }

  /**
   * Returns the plan without the permissions that the user has given, or null if the user declines.
   * @param local The access that only this machine can determine.
   * @param render Formats the plan for the prompt.
   */
  async review(
    plan: ProjectPlanView,
    local: readonly string[],
    render: (plan: ProjectPlanView) => string,
  ): Promise<ProjectPlanView | null> {
    const { yes, dryRun } = this.#options;
    const own = await this.ownPermission(plan);
    const isNew = own !== undefined && !(await this.#isConfirmedHere(plan.name));
    const outside = [
      ...local,
      ...plan.outside_access,
      ...(isNew ? ['root access to this machine'] : []),
    ];
    const others = plan.permissions.filter((one) => one !== own && one.command !== confirmCommand);
    const needing = (permissions: readonly Permission[]): ProjectPlanView => ({
      ...plan,
      outside_access: outside,
      permissions,
      ...(plan.verdict !== 'invalid' && {
        verdict: permissions.length > 0 ? 'needs_permissions' : 'deployable',
      }),
    });
    const unconfirmed = yes ? [] : outside.filter((one) => !this.#confirmed.has(one));
    if (unconfirmed.length === 0) return needing(others);
    if (dryRun || !canPrompt(this.#cli) || !canContinue(needing(others)))
      return needing([...others, confirmationOf(unconfirmed)]);
    await this.#cli.note(render(needing([])));
    if (!(await confirm(this.#cli, 'Allow this access outside the project directory?', false)))
      return null;
    for (const one of unconfirmed) this.#confirmed.add(one);
    return needing(others);
  }

  /** Returns the missing confirmation of this machine's owner, if the user is that owner. */
  async ownPermission({ permissions }: ProjectPlanView): Promise<Permission | undefined> {
    const cli = this.#cli;
    const missing = permissions.filter(isOwnerConfirmation);
    const isOwner =
      process.getuid?.() === 0 && cli.remoteCaller === null && cli.cluster === undefined;
    if (missing.length === 0 || !isOwner || !this.#options.allowPrivileged) return undefined;
    const membership = await readLocalMembership(cli);
    const own = missing.find(({ node }) => node === membership?.node.name);
    if (!own?.node) return undefined;
    // The CLI may be signed in to another cluster that has a node of the same name.
    const { id } = await cli.request('GET /nodes/:id', { id: own.node });
    return id === membership?.node.id ? own : undefined;
  }

  /** Confirms the planned version on this machine, and waits until the controller has received that. */
  async confirmHere({ name: project, digest }: ProjectPlanView, node: string): Promise<void> {
    await changeProject(this.#cli, { project, digest });
    for (let tries = 0; tries < reportTriesMax; tries++) {
      const { lending } = await this.#cli.request('GET /nodes/:id', { id: node });
      if (confirmedDigest(lending?.rules ?? {}, project) === digest) return;
      await setTimeout(reportPollMs);
    }
  }

  /** The owner's own changes to a confirmed project need no further prompt. */
  async #isConfirmedHere(project: string): Promise<boolean> {
    const { rules } = await (await this.#cli.localClient()).request('GET /node/lending');
    return confirmedDigest(rules, project) !== undefined;
  }
}

/** Whether only confirmations by machines' owners are missing, whose digest depends on the files' hashes. */
export function canContinue({ verdict, permissions }: ProjectPlanView): boolean {
  return verdict !== 'invalid' && permissions.every(isOwnerConfirmation);
}
