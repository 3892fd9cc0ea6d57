// The recovery points of a workload.

import type { Schema } from "../api/client";
import { usePoints } from "../api/points";
import { RestoreButton } from "../dialogs/RestoreButton";
import { TestButton } from "../dialogs/TestButton";
import { byName, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { Section } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { moment } from "../units";

export function Points({ of }: { of: Schema["Group"] | Schema["Instance"] | Schema["Application"] }) {
  const { data, error } = usePoints(of.id);
  const points = data?.points ?? [];
  return (
    <Section title="Recovery points">
      {!data && <Failure error={error} />}
      {data?.message && <Sentences of={[data.message]} />}
      {points.length > 0 && !("action" in of) && <PointList of={of} points={points} />}
    </Section>
  );
}

function PointList({ of, points }: { of: Schema["Group"] | Schema["Instance"]; points: Schema["Point"][] }) {
  return (
    <Listing
      of="recovery points"
      perPage={10}
      rows={points}
      id={byName}
      text={(point) => [moment(point.time), point.reason]}
      columns={{
        Point: byName,
        Time: (point) => moment(point.time),
        Site: (point) => point.site,
        Reason: (point) => (point.partial ? `${point.reason} (partial)` : point.reason),
        "One moment": (point) => (point.oneMoment ? "Yes" : "No"),
        Verified: (point) => <Ago time={point.verifiedAt ?? null} otherwise="No" />,
        Actions: (point) => (
          <div className="actions">
            <TestButton isSmall subject={of} point={point} />
            <RestoreButton subject={of} point={point} />
          </div>
        ),
      }}
    />
  );
}
