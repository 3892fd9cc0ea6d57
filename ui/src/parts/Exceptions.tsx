// The VMs that differ from the rest, by cause.

import { Alert } from "@patternfly/react-core";
import type { Schema } from "../api/client";
import { few } from "../units";
import { Message } from "./Message";

/** The causes that are shown before the whole list is opened. */
const SHOWN = 2;

interface Props {
  title: string;
  variant: "danger" | "warning";
  of: Schema["VmException"][];
}

export function Exceptions({ title, variant, of }: Props) {
  if (of.length === 0) return null;
  const line = (names: (vms: string[]) => string) => (exception: Schema["VmException"]) => (
    <p key={exception.message}>
      <strong className="name">{names(exception.vms)}:</strong> <Message text={exception.message} />
    </p>
  );
  const isCut = of.length > SHOWN || of.some(({ vms }) => few(vms) !== vms.join(", "));
  return (
    <Alert isInline isPlain variant={variant} component="h3" title={title}>
      {of.slice(0, SHOWN).map(line(few))}
      {isCut && (
        <details>
          <summary>Show all {new Set(of.flatMap(({ vms }) => vms)).size} VMs</summary>
          {of.map(line((vms) => vms.join(", ")))}
        </details>
      )}
    </Alert>
  );
}
