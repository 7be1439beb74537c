/**
 * The registry of what depends on a node, user, key, share or task. Each operation that removes one of them
 * requires a `Consent`, and only this registry issues one, so no route can skip the check.
 */

import { assertLossWasShown, lossIdFor } from '../../domain/changes/loss-id.ts';
import { counted } from '../../lib/counted-names.ts';
import { MusterError } from '../../lib/errors.ts';
import type { AuditedCommit } from '../store/controller/collection.ts';
import type { DependantView, LossAcceptance, RemovalView } from './model.ts';

/** The subject of a removal. */
export interface Target {
  readonly kind: 'node' | 'user' | 'key' | 'share' | 'task';
  /** A user's id is the name. A share has the id of its node. */
  readonly id: string;
  /** For messages and the audit log. A share's name is its path. */
  readonly name: string;
}

type Effect = 'loses' | 'stops' | 'remains';

export interface Dependant extends DependantView {
  readonly effect: Effect;
}

/** A feature's registration: for each kind of target, a function that finds the feature's dependants. */
export type Dependants = {
  readonly [Kind in Target['kind']]?: (
    target: Target,
  ) => readonly Dependant[] | Promise<readonly Dependant[]>;
};

/** Builds one dependant for each description. */
export const dependantsOf = (
  effect: Effect,
  kind: Dependant['kind'],
  descriptions: readonly string[],
): Dependant[] => descriptions.map((description) => ({ effect, kind, description }));

/** The entries that a preview lists for each effect and kind. One more entry counts the others. */
const listedMax = 20;
const auditDetailsLengthMax = 1000;

const descriptionsOf = (all: readonly DependantView[]) => all.map((it) => it.description);

function listed(all: readonly Dependant[], effect: Effect): DependantView[] {
  const byKind = Map.groupBy(
    all.filter((it) => it.effect === effect),
    ({ kind }) => kind,
  );
  return [...byKind].flatMap(([kind, ofKind]) => {
    const shown = descriptionsOf(ofKind.slice(0, listedMax));
    if (ofKind.length > listedMax) shown.push(`and ${ofKind.length - listedMax} more`);
    return shown.map((description) => ({ kind, description }));
  });
}

const lossesOf = (all: readonly Dependant[]) =>
  descriptionsOf(all.filter(({ effect }) => effect === 'loses'));

/** Proof that the registry has checked the removal of these targets. */
class Consent {
  readonly #found: ReadonlyMap<Target, readonly Dependant[]>;

  constructor(found: ReadonlyMap<Target, readonly Dependant[]>) {
    this.#found = found;
  }

  /** Returns the commit with an audit entry that names the target, and what its removal loses and stops. */
  audited(kind: Target['kind'], id: string, commit: AuditedCommit): AuditedCommit {
    const [target, dependants = []] =
      [...this.#found].find(([it]) => it.kind === kind && it.id === id) ?? [];
    if (target === undefined) throw new Error(`the consent does not cover the ${kind} ${id}`);
    const parts = [
      ...(id === target.name ? [] : [`id ${id}`]),
      ...(['loses', 'stops'] as const).flatMap((effect) => {
        // The rest of a description is advice, which is obsolete after the removal.
        const names = descriptionsOf(listed(dependants, effect)).map((it) => it.split('; ')[0]);
        return names.length > 0 ? `${effect} ${names.join(', ')}` : [];
      }),
    ];
    const details = [commit.details ?? [], parts].flat().join('; ').slice(0, auditDetailsLengthMax);
    return commit.withAuditFields({ subject: target.name, details: details || null });
  }
}

export type { Consent };

export class Removals {
  readonly #features: () => readonly { readonly dependants?: Dependants }[];

  constructor(features: () => readonly { readonly dependants?: Dependants }[]) {
    this.#features = features;
  }

  async preview(targets: readonly Target[]): Promise<RemovalView> {
    const all = [...(await this.#find(targets)).values()].flat();
    return {
      loses: listed(all, 'loses'),
      stops: listed(all, 'stops'),
      remains: listed(all, 'remains'),
      loss_id: lossIdFor(lossesOf(all)),
    };
  }

  /** Rejects with CONFLICT if the removal would lose data that the request does not accept. */
  async consent(targets: readonly Target[], request: LossAcceptance = {}): Promise<Consent> {
    const found = await this.#find(targets);
    const all = [...found.values()].flat();
    const losses = lossesOf(all);
    if (request.accept_loss) assertLossWasShown(request.loss_id, losses);
    else if (losses.length > 0) {
      const owners = [...found].flatMap(([{ name }, own]) =>
        lossesOf(own).length > 0 ? name : [],
      );
      const subject =
        owners.length === 1
          ? `${owners[0]} has`
          : `${owners[0]} and ${counted(owners.length - 1, 'other')} have`;
      throw new MusterError('CONFLICT', `${subject} data that exists nowhere else`, {
        reason: { code: 'unconfirmed_loss' },
        details: descriptionsOf(listed(all, 'loses')).join('\n  '),
        suggestion: 'save that data first, or repeat the removal with --accept-loss',
      });
    }
    return new Consent(found);
  }

  async #find(targets: readonly Target[]): Promise<ReadonlyMap<Target, readonly Dependant[]>> {
    const found = new Map<Target, readonly Dependant[]>();
    for (const target of targets) {
      const lists = this.#features().map(
        async (it) => await it.dependants?.[target.kind]?.(target),
      );
      found.set(
        target,
        (await Promise.all(lists)).flatMap((list) => list ?? []),
      );
    }
    return found;
  }
}
