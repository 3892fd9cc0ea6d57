// The RPO over time: it rises by a second each second until a copy arrives.

import { ExpandableSection, Skeleton, ToggleGroup, ToggleGroupItem } from "@patternfly/react-core";
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { duration, moment } from "../units";
import { Listing } from "./Listing";
import { Failure, Message } from "./Message";
import { useSecond } from "./Time";

type Charted = Schema["Group"] | Schema["Instance"];
/** Seconds since the epoch, and the RPO then. */
type Point = [number, number];

const SPANS = { "15 min": 900, "6 h": 21_600, "7 d": 604_800 };

function history(of: Charted) {
  return "zone" in of
    ? answer(api.GET("/zones/{zone}/groups/{group}/rpo", { params: { path: { zone: of.zone, group: of.name } } }))
    : answer(api.GET("/testudo/instances/{namespace}/{name}/rpo", { params: { path: of } }));
}

/** Lines between `from` and `to`; there is none where nothing was known. */
function lines(stretches: Schema["Stretch"][], from: number, to: number): Point[][] {
  const all: Point[][] = [[]];
  stretches.forEach(({ time, seconds, rising }, index) => {
    const next = stretches[index + 1];
    const [start, end] = [Date.parse(time) / 1000, next ? Date.parse(next.time) / 1000 : to];
    if (seconds === null) all.push([]);
    else if (end >= from)
      all.at(-1)?.push(...[Math.max(start, from), end].map((at): Point => [at, seconds + (rising ? at - start : 0)]));
  });
  return all.filter((line) => line.length > 0);
}

export function RpoChart({ of }: { of: Charted }) {
  const [span, setSpan] = useState(SPANS["15 min"]);
  const { data, error } = useQuery({
    queryKey: ["rpo", of.id, "zone" in of ? of.rpoStatus : of.lastDataSync],
    queryFn: () => history(of),
    placeholderData: keepPreviousData,
  });
  const to = useSecond();
  if (!data)
    return error ? <Failure error={error} /> : <Skeleton height="12rem" screenreaderText="Loading the chart" />;
  const objective = "zone" in of ? of.rpoTargetSeconds : undefined;
  const drawn = lines(data, to - span, to);
  const peak = Math.max(0, ...drawn.flat().map(([, seconds]) => seconds));
  const top = Math.ceil(Math.max(10, peak * 1.1, (objective ?? 0) * 1.1) / 10) * 10;
  const y = (seconds: number) => 100 - (100 * seconds) / top;
  const summary = drawn.length
    ? `Peak of ${duration(peak)} in the last ${duration(span)}.`
    : "No data for this period.";
  return (
    <>
      <div className="listing-tools">
        <p>
          {summary} {objective !== undefined && `The dashed line is the target of ${duration(objective)}.`}
        </p>
        <ToggleGroup isCompact aria-label="Time span">
          {Object.entries(SPANS).map(([name, seconds]) => (
            <ToggleGroupItem key={name} text={name} isSelected={seconds === span} onChange={() => setSpan(seconds)} />
          ))}
        </ToggleGroup>
      </div>
      <div className="chart" role="img" aria-label={`RPO of ${of.name} over time. ${summary}`}>
        <div className="y-axis">
          {[top, top / 2, 0].map((seconds) => (
            <span key={seconds}>{duration(seconds)}</span>
          ))}
        </div>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
          <path className="grid" d="M0 0H100M0 50H100M0 100H100" />
          {objective !== undefined && <path className="objective" d={`M0 ${y(objective)}H100`} />}
          <path
            className="curve"
            d={drawn
              .map(
                (line) =>
                  `M${line.map(([at, seconds]) => `${100 - (100 * (to - at)) / span} ${y(seconds)}`).join("L")}`,
              )
              .join("")}
          />
        </svg>
        <div className="x-axis">
          <span>{duration(span)} ago</span>
          <span>{duration(span / 2)} ago</span>
          <span>now</span>
        </div>
      </div>
      <ExpandableSection toggleText="Chart data">
        <Listing
          of="records"
          perPage={10}
          rows={data.map((stretch, index) => ({ ...stretch, index })).reverse()}
          id={(stretch) => String(stretch.index)}
          text={(stretch) => [stretch.note]}
          columns={{
            Time: (stretch) => moment(stretch.time),
            RPO: (stretch) => (stretch.seconds === null ? "unknown" : duration(stretch.seconds)),
            Event: (stretch) => <Message text={stretch.note} />,
          }}
        />
      </ExpandableSection>
    </>
  );
}
