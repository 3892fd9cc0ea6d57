// The way back to a site after a disaster: for each plan or workload that left it, the next step.

import type { Schema } from "../api/client";
import { ActionButton } from "../dialogs/ActionButton";
import { byId, Listing } from "../parts/Listing";
import { Section } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { Named } from "./Subjects";

export function Return({ site }: { site: Schema["Return"] }) {
  return (
    <Section title={`Cluster ${site.id} is back`}>
      <Listing
        of={`steps to return to ${site.id}`}
        perPage={5}
        rows={site.steps.toSorted((one, other) => Number(!one.offer) - Number(!other.offer))}
        id={byId}
        columns={{
          Name: (step) => <Named id={step.id} text={step.name} />,
          State: (step) => <Verdict verdict={step.verdict} />,
          "Next step": (step) =>
            step.offer ? <ActionButton offer={step.offer} about={step.id} isSmall isPrimary /> : "Wait",
        }}
      />
    </Section>
  );
}
