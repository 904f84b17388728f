/** Maps environment variables to directives: `REDYNAMO_PEER_PORT` sets `peer-port`. */

import { isDirectiveName } from './config.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

export interface DirectiveVariable {
  readonly variable: string;
  readonly directive: string;
  readonly value: string;
}

const prefix = /^REDYNAMO_/i;
/** Variables that the program reads for other purposes. */
const reservedName = /^REDYNAMO_(HEALTH_SOCKET|IN_BACKGROUND|ENTRY)$/;
/**
 * Kubernetes defines variables for every Service, such as `REDYNAMO_PORT=tcp://10.0.0.1:6379` for
 * one named redynamo and `REDYNAMO_PEER_PORT` for redynamo-peer.
 */
const serviceLink = /^\w*_(PORT=(tcp|udp|sctp):\/\/|SERVICE_(HOST|PORT)|PORT_\d+_(TCP|UDP|SCTP))/;

/** Skips empty variables, so that a template's undefined value cannot remove a password. */
function prefixedVariables(environment: Environment): readonly DirectiveVariable[] {
  return Object.keys(environment)
    .filter((variable) => prefix.test(variable) && !reservedName.test(variable))
    .sort()
    .map((variable) => ({
      variable,
      directive: variable.replace(prefix, '').toLowerCase().replaceAll('_', '-'),
      value: environment[variable] ?? '',
    }))
    .filter(({ variable, value }) => value.trim() && !serviceLink.test(`${variable}=${value}`));
}

export function directiveVariables(environment: Environment): readonly DirectiveVariable[] {
  return prefixedVariables(environment).filter(({ directive }) => isDirectiveName(directive));
}

/** Returns the names of the variables that have the prefix but match no directive. */
export function unknownVariables(environment: Environment): readonly string[] {
  return prefixedVariables(environment)
    .filter(({ directive }) => !isDirectiveName(directive))
    .map(({ variable }) => variable);
}
