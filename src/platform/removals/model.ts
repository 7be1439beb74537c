/** The plain types of a removal's preview, and of the acceptance of its losses. */

export const dependantKinds = [
  'volume',
  'backup',
  'region',
  'share',
  'output',
  'secret',
  'key',
  'work',
] as const;

export interface DependantView {
  readonly kind: (typeof dependantKinds)[number];
  readonly description: string;
}

export interface RemovalView {
  readonly loses: readonly DependantView[];
  readonly stops: readonly DependantView[];
  readonly remains: readonly DependantView[];
  readonly loss_id: string;
}

export interface LossAcceptance {
  readonly accept_loss?: boolean | undefined;
  readonly loss_id?: string | undefined;
}
