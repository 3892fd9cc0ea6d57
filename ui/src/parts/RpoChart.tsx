// The RPO over time: it rises by a second each second until a copy arrives.

import { ExpandableSection, Skeleton, ToggleGroup, ToggleGroupItem } from "@patternfly/react-core";
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { Link } from "react-router";
import { type Board, useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { usePoints } from "../api/points";
import { newestFirst, pageOfOperation } from "../subjects";
import { count, duration, moment, pointTime } from "../units";
import { byId, Listing } from "./Listing";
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

interface Mark {
  id: string;
  time: string;
  sort: "failover" | "test";
  text: string;
}

/** Its failovers and tests. A plan's test deletes its own objects, so only the last one is known. */
function marks(board: Board, of: Charted): Mark[] {
  const all = board.operations.flatMap(({ id, subject, sort, startTime: time, title, targetCluster, verdict }) => {
    const place = targetCluster ? ` ${sort === "test" ? "on" : "to"} ${targetCluster}` : "";
    const text = `${title}${place}: ${verdict.state}`;
    return subject === of.id && sort !== "other" && time ? { id, time, sort, text } : [];
  });
  const test = of.lastTest;
  if (test?.id.startsWith("recoveryruns/"))
    all.push({ ...test, sort: "test", text: `Test of a recovery plan: ${test.passed ? "Passed" : "Failed"}` });
  return all;
}

const SYMBOLS = { failover: "▲", test: "●" };

export function RpoChart({ of }: { of: Charted }) {
  const [span, setSpan] = useState(SPANS["15 min"]);
  const { data, error } = useQuery({
    queryKey: ["rpo", of.id, "zone" in of ? of.rpoStatus : of.lastDataSync],
    queryFn: () => history(of),
    placeholderData: keepPreviousData,
  });
  const [to, marked] = [useSecond(), marks(useBoard(), of)];
  const kept = usePoints(of.id).data?.points ?? [];
  if (!data)
    return error ? <Failure error={error} /> : <Skeleton height="12rem" screenreaderText="Loading the chart" />;
  const objective = "zone" in of ? of.rpoTargetSeconds : undefined;
  const drawn = lines(data, to - span, to);
  const peak = Math.max(0, ...drawn.flat().map(([, seconds]) => seconds));
  const top = Math.ceil(Math.max(10, peak * 1.1, (objective ?? 0) * 1.1) / 10) * 10;
  const y = (seconds: number) => 100 - (100 * seconds) / top;
  const x = (time: string) => Math.min(100, 100 - (100 * (to - Date.parse(time) / 1000)) / span);
  const shown = marked.filter(({ time }) => x(time) >= 0);
  const ticks = kept.map((point) => ({ ...point, time: pointTime(point) })).filter(({ time }) => x(time) >= 0);
  const counted = (sort: Mark["sort"]) => count(shown.filter((mark) => mark.sort === sort).length, sort);
  const records = [
    ...data
      .map(({ time, seconds, note }, index) => ({
        id: String(index),
        time,
        rpo: seconds === null ? "unknown" : duration(seconds),
        text: note,
      }))
      .reverse(),
    ...marked.map((mark) => ({ ...mark, rpo: null })),
  ];
  const summary = drawn.length
    ? `Peak of ${duration(peak)} in the last ${duration(span)}.`
    : "No data for this period.";
  return (
    <>
      <div className="listing-tools">
        <p>
          {summary} {objective !== undefined && `The dashed line is the target of ${duration(objective)}.`}{" "}
          <span className="unbroken">
            {SYMBOLS.failover} {counted("failover")}, {SYMBOLS.test} {counted("test")}.
          </span>
          {ticks.length > 0 && ` The ticks at the bottom mark ${count(ticks.length, "recovery point")}.`}
        </p>
        <ToggleGroup isCompact aria-label="Time span">
          {Object.entries(SPANS).map(([name, seconds]) => (
            <ToggleGroupItem key={name} text={name} isSelected={seconds === span} onChange={() => setSpan(seconds)} />
          ))}
        </ToggleGroup>
      </div>
      <div className="chart">
        <div className="marks">
          {shown.map(({ id, time, sort, text }) => (
            <Link
              key={id}
              to={pageOfOperation(id)}
              className={sort}
              style={{ left: `${x(time)}%` }}
              title={`${text}, ${moment(time)}`}
              aria-label={`${text}, ${moment(time)}`}
            >
              {SYMBOLS[sort]}
            </Link>
          ))}
        </div>
        <div className="y-axis" aria-hidden="true">
          {[top, top / 2, 0].map((seconds) => (
            <span key={seconds}>{duration(seconds)}</span>
          ))}
        </div>
        <svg
          viewBox="0 0 100 100"
          preserveAspectRatio="none"
          role="img"
          aria-label={`RPO of ${of.name} over time. ${summary}`}
        >
          <path className="mark" d={shown.map(({ time }) => `M${x(time)} 0V100`).join("")} />
          <path className="grid" d="M0 0H100M0 50H100M0 100H100" />
          {ticks.map(({ name, time, verifiedAt }) => (
            <path key={name} className={verifiedAt ? "point verified" : "point"} d={`M${x(time)} 88V100`}>
              <title>{`${name}, ${moment(time)}${verifiedAt ? ", verified" : ""}`}</title>
            </path>
          ))}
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
        <div className="x-axis" aria-hidden="true">
          <span>{duration(span)} ago</span>
          <span>{duration(span / 2)} ago</span>
          <span>now</span>
        </div>
      </div>
      <ExpandableSection toggleText="Chart data">
        <Listing
          of="records"
          perPage={10}
          rows={newestFirst(records, (record) => record.time)}
          id={byId}
          text={(record) => [record.text]}
          columns={{
            Time: (record) => moment(record.time),
            RPO: (record) => record.rpo,
            Event: (record) => <Message text={record.text} />,
          }}
        />
      </ExpandableSection>
    </>
  );
}
