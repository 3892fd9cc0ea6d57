//! What expressions give, one row each. Sources where a rule is not obvious: cel-go (`common/types`, `ext`),
//! `k8s.io/apiserver/pkg/cel/library` and `k8s.io/apiserver/pkg/cel/common/values.go`.

use serde_json::{Value, json};

use super::check;
use crate::field_error::FieldError;
use crate::schema::Structural;

const FIELDS: &str = r"{
    name: {type: string, maxLength: 99}, n: {type: integer}, ratio: {type: number}, absent: {type: string}, none: {type: object, properties: {x: {type: string}}},
    some: {type: object, properties: {x: {type: string}, y: {type: integer}}}, port: {x-kubernetes-int-or-string: true},
    set: {type: array, maxItems: 9, x-kubernetes-list-type: set, items: {type: string, maxLength: 9}},
    other: {type: array, maxItems: 9, x-kubernetes-list-type: set, items: {type: string, maxLength: 9}},
    map: {type: array, maxItems: 9, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string, maxLength: 9}, v: {type: integer}}}},
    turned: {type: array, maxItems: 9, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string, maxLength: 9}, v: {type: integer}}}},
    list: {type: array, maxItems: 9, items: {type: integer}}, labels: {type: object, maxProperties: 9, additionalProperties: {type: string, maxLength: 9}},
    since: {type: string, format: date-time}, day: {type: string, format: date}, long: {type: string, format: duration}, raw: {type: string, format: byte, maxLength: 99},
    namespace: {type: string}, a.b: {type: string}, a-b: {type: string}, a/b: {type: string}, a__b: {type: string}}";

fn object() -> Value {
    json!({"name": "żółw", "n": 3, "ratio": 1.5, "some": {"x": "y"}, "port": 80,
        "set": ["a", "b"], "other": ["b", "a"], "list": [3, 1, 2], "labels": {"app": "web", "tier": "front"},
        "map": [{"k": "a", "v": 1}, {"k": "b", "v": 2}], "turned": [{"k": "b", "v": 2}, {"k": "a", "v": 1}],
        "since": "2024-03-01T02:30:00.250Z", "day": "2024-02-29", "long": "1h30m", "raw": "YWJj",
        "namespace": "ns", "a.b": "dot", "a-b": "dash", "a/b": "slash", "a__b": "under"})
}

fn schema(rule: &str) -> Result<Structural, Vec<FieldError>> {
    let text = format!("{{type: object, properties: {FIELDS}}}");
    let mut schema: Value = serde_saphyr::from_str(&text).unwrap();
    schema["x-kubernetes-validations"] = json!([{"rule": rule, "message": "does not hold"}]);
    Structural::parse_at(
        "s",
        &json!({"type": "object", "properties": {"spec": schema}}),
    )
}

/// What is said of a rule when it is defined, else of the object above.
fn told(rule: &str) -> String {
    let errors = match schema(rule) {
        Err(errors) => errors,
        Ok(schema) => schema.validate(&json!({"spec": object()}), None),
    };
    let all: Vec<String> = errors.iter().map(FieldError::message).collect();
    all.join("; ")
}

#[test]
fn expressions_give_what_cel_go_gives() {
    let wrong: Vec<String> = TRUE
        .lines()
        .map(str::trim)
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
        .map(|rule| (rule, told(rule)))
        .filter(|(_, told)| !told.is_empty())
        .map(|(rule, told)| format!("{rule}\n    {told}"))
        .collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn failures_are_told_in_the_words_of_cel_go() {
    let wrong: Vec<String> = FAILING
        .iter()
        .map(|(rule, why)| (rule, why, told(rule)))
        .filter(|(_, why, told)| {
            !told.contains(&format!("{why} evaluating rule"))
                && !told.contains(&format!("'{why}': "))
        })
        .map(|(rule, why, told)| format!("{rule}\n    wanted: {why}\n    told: {told}"))
        .collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn what_cannot_be_right_is_refused_when_it_is_defined() {
    let wrong: Vec<String> = REFUSED
        .iter()
        .map(|(rule, why)| (rule, why, told(rule)))
        .filter(|(_, why, told)| !(told.contains("compilation failed") && told.contains(*why)))
        .map(|(rule, why, told)| format!("{rule}\n    wanted: {why}\n    told: {told}"))
        .collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn the_loops_of_a_rule_about_values_of_no_type_are_counted() {
    let schema = json!({"type": "object", "properties": {"l": {
        "type": "array", "items": {"x-kubernetes-preserve-unknown-fields": true},
        "x-kubernetes-validations": [{"rule": "self.all(a, self.all(b, self.all(c, true)))"}]}}});
    let schema = Structural::parse_at("s", &schema).unwrap();
    let told = |count: usize| -> Vec<String> {
        let errors = schema.validate(&json!({"l": vec![1; count]}), None);
        errors.iter().map(FieldError::message).collect()
    };
    assert_eq!(told(10), [""; 0]);
    assert!(told(200).concat().contains("actual cost limit exceeded"));
}

#[test]
fn reserved_words_below_each_other_are_read_once_each() {
    let leaf = json!({"type": "object", "properties": {"for": {"type": "string"}}});
    let schema = (0..30).fold(
        leaf,
        |below, _| json!({"type": "object", "properties": {"for": below}}),
    );
    let mut schema = schema;
    schema["x-kubernetes-validations"] = json!([
        {"rule": "[self].all(x, x.for.__for__.for == x.for.for.for)", "message": "m"}]);
    Structural::parse_at("s", &schema).unwrap();
}

#[test]
fn an_optional_in_a_row_of_optionals_is_parsed_once() {
    let rule = format!(
        "optional.of(1){}.hasValue()",
        ".optMap(x, x + 1)".repeat(60)
    );
    assert!(check::parse(&rule).is_ok());
    assert_eq!(told(&rule), "");
}

#[test]
fn rules_about_a_change_compare_sets_and_old_values_that_may_be_absent() {
    let schema = Structural::parse_at("s", &json!({"type": "object", "properties": {
        "set": {"type": "array", "maxItems": 9, "x-kubernetes-list-type": "set", "items": {"type": "string", "maxLength": 9}},
        "n": {"type": "integer"}},
        "x-kubernetes-validations": [
            {"rule": "self.set == oldSelf.set", "message": "set is fixed"},
            {"rule": "self.?n.orValue(0) >= oldSelf.optMap(o, o.?n.orValue(0)).orValue(5)", "optionalOldSelf": true,
             "messageExpression": "'at least %d'.format([oldSelf.?n.orValue(5)])", "reason": "FieldValueForbidden", "fieldPath": ".n"}]}))
        .unwrap();
    let told = |new: Value, old: Option<Value>| -> Vec<String> {
        let errors = schema.validate(&new, old.as_ref());
        errors.iter().map(FieldError::message).collect()
    };
    let of = |set: [&str; 2], n: i64| json!({"set": set, "n": n});
    assert!(told(of(["b", "a"], 7), Some(of(["a", "b"], 7))).is_empty());
    let changed = told(of(["a", "c"], 7), Some(of(["a", "b"], 7)));
    assert!(
        changed.len() == 1 && changed[0].ends_with("set is fixed"),
        "{changed:?}"
    );
    assert!(told(of(["a", "b"], 5), None).is_empty());
    assert_eq!(told(of(["a", "b"], 4), None), ["n: Forbidden: at least 5"]);
    let less = told(of(["a", "b"], 6), Some(of(["a", "b"], 7)));
    assert_eq!(less, ["n: Forbidden: at least 7"]);
}

const TRUE: &str = r"
    # Optional values (cel-go cel/library.go, OptionalTypes).
    self.?absent.orValue('x') == 'x' && self.?name.orValue('x') == self.name
    self.?none.x.orValue('x') == 'x' && self.?none.?x.orValue('x') == 'x' && self.?some.x.orValue('') == 'y'
    !self.?none.x.hasValue() && self.?some.x.hasValue() && self.?some.x.value() == 'y'
    !has(self.?none.x) && has(self.?some.x)
    self.labels[?'app'].orValue('') == 'web' && !self.labels[?'nope'].hasValue()
    self.list[?0].value() == 3 && !self.list[?9].hasValue() && self.list[?9].orValue(7) == 7
    self.?labels['app'].value() == 'web'
    optional.of(1) == optional.of(1) && optional.none() != optional.of(1)
    !optional.ofNonZeroValue('').hasValue() && !optional.ofNonZeroValue(0).hasValue() && optional.ofNonZeroValue([1]).hasValue()
    optional.none().or(optional.of(2)).value() == 2 && optional.of(1).or(optional.of(2)).value() == 1
    optional.of(1).orValue(1 / 0) == 1
    optional.of(2).optMap(x, x + 1).value() == 3 && !optional.none().optMap(x, x).hasValue()
    optional.of([1]).optFlatMap(x, x[?0]) == optional.of(1) && !optional.of([1]).optFlatMap(x, x[?1]).hasValue()
    self.?name.optMap(x, x.size()).orValue(0) == 4 && self.?absent.optMap(x, x.size()).orValue(0) == 0
    [?self.?absent, ?self.?some.x, 'z'] == ['y', 'z'] && {?'a': self.?absent, 'b': 'c'} == {'b': 'c'}
    # Types.
    type(self.name) == string && type(self.n) == int && type(self.ratio) == double && type(self.raw) == bytes
    type(self.set) == list && type(self.labels) == map && type(null) == null_type && type(1u) == uint && type(true) == bool
    type(self.since) == google.protobuf.Timestamp && type(self.long) == google.protobuf.Duration && type(int) == type
    type(self.port) == int && type(optional.of(1)) == optional_type
    dyn(1) != 'a' && dyn([1]) != dyn('a') && dyn(self.n) == 3.0
    # Sizes: characters of texts, bytes of bytes.
    size(self.name) == 4 && self.name.size() == 4 && size(bytes(self.name)) == 7 && self.raw.size() == 3
    size(self.labels) == 2 && self.set.size() == 2 && ''.size() == 0 && '👩‍🚀'.size() == 3
    # Sets and maps (values.go): no order, union, merge by key.
    self.set == self.other && self.set == ['b', 'a'] && self.set != ['a'] && ['a', 'b'] == self.set && ['b', 'a'] != self.set
    self.map == dyn(self.turned) && self.map[0].k == 'a' && self.turned[0].k == 'b'
    self.set + ['b', 'c'] == ['c', 'b', 'a'] && size(self.set + self.other) == 2 && (self.set + ['c'])[2] == 'c'
    size(dyn(self.map) + self.turned) == 2 && dyn(self.map) + self.turned == dyn(self.turned) && (dyn(self.map) + self.turned)[0].k == 'a'
    self.list + [4] == [3, 1, 2, 4] && self.list != [1, 2, 3] && ['a'] + self.set == ['a', 'a', 'b']
    'a' in self.set && !('z' in self.set) && self.set.all(x, x in self.other) && self.set.exists_one(x, x == 'a')
    # Times: the zone of getters is UTC unless it is given.
    self.since.getHours() == 2 && self.since.getHours('+02:00') == 4 && self.since.getHours('-03:30') == 23
    self.since.getHours('America/New_York') == 21 && self.since.getDate('America/New_York') == 29 && self.since.getDate() == 1
    self.since.getFullYear() == 2024 && self.since.getMonth() == 2 && self.since.getDayOfMonth() == 0 && self.since.getDayOfYear() == 60
    self.since.getDayOfWeek() == 5 && self.since.getMinutes() == 30 && self.since.getSeconds() == 0 && self.since.getMilliseconds() == 250
    self.since.getMinutes('Asia/Kolkata') == 0 && self.since.getHours('02:00') == 4
    self.day < self.since && self.since - self.day == duration('26h30m0.25s') && self.day + duration('24h') < self.since
    timestamp('2024-01-01T00:00:00+02:00') == timestamp('2023-12-31T22:00:00Z') && timestamp('2024-01-01T00:00:00+02:00').getHours() == 22
    int(timestamp('1970-01-01T00:01:00Z')) == 60 && timestamp(60) == timestamp('1970-01-01T00:01:00Z')
    string(timestamp('2024-01-01T00:00:00Z')) == '2024-01-01T00:00:00Z' && string(duration('1h30m')) == '5400s' && string(duration('1.5s')) == '1.5s'
    self.long == duration('90m') && self.long.getMinutes() == 90 && self.long.getHours() == 1 && self.long.getSeconds() == 5400
    self.long + duration('30m') == duration('2h') && duration('1ms').getMilliseconds() == 1 && duration('-1h') < duration('0')
    # Numbers.
    dyn(1) == 1.0 && dyn(1u) == 1 && 1 < 1.5 && 2u > 1 && 1.0 <= 1u && dyn(1) != 1.5 && dyn([1]) == [1.0] && dyn(1) in [1.0, 2.0]
    9223372036854775807 < 9223372036854775808.0 && -1 < 0u && self.n < 3.5 && 5u + 1u == 6u && 7 % 4 == 3 && -7 / 2 == -3
    int('12') == 12 && int(1.9) == 1 && int(-1.9) == -1 && uint(3) == 3u && double('1.5') == 1.5 && int(5u) == 5
    string(1.0) == '1' && string(1.5) == '1.5' && string(1e30) == '1e+30' && string(true) == 'true' && string(b'abc') == 'abc'
    bool('true') && !bool('f') && bytes('a') == b'a' && 0x10 == 16
    # Operators that forget what is wrong with one side.
    true || 1 / 0 == 1
    1 / 0 == 1 || true
    !(false && 1 / 0 == 1) && !(1 / 0 == 1 && false)
    [1, 0].exists(x, 1 / x == 1) && [0, 1].exists(x, 1 / x == 1) && ![0, 2].all(x, 1 / x == 1)
    # Maps.
    'app' in self.labels && !('x' in self.labels) && self.labels['app'] == 'web' && self.labels.app == 'web'
    {1: 'a'}[1] == 'a' && {1: 'a'}[dyn(1u)] == 'a' && dyn(1.0) in {1: 'a'} && dyn({'a': 1}) == {'a': 1.0} && {'a': 1} != {'a': 2}
    has(self.name) && !has(self.absent) && !has(self.none) && has(self.labels.app) && !has(self.labels.nope) && !has(self.some.y)
    self.labels.map(k, k) == ['app', 'tier'] && self.labels.all(k, self.labels[k] != '') && self.labels.filter(k, k == 'app') == ['app']
    # Names.
    self.__namespace__ == 'ns' && self.a__dot__b == 'dot' && self.a__dash__b == 'dash' && self.a__slash__b == 'slash' && self.a__underscores__b == 'under'
    # Loops over two variables (ext/comprehensions.go).
    self.list.all(i, v, self.list[i] == v) && self.labels.all(k, v, self.labels[k] == v) && !self.list.all(i, v, i == v)
    self.list.exists(i, v, i == 1 && v == 1) && self.labels.exists(k, v, k == 'app' && v == 'web')
    self.list.existsOne(i, v, v > 2) && !self.list.exists_one(i, v, v > 1)
    [1, 2, 3].transformList(i, v, i * v + v) == [1, 4, 9] && [1, 2, 3].transformList(i, v, i % 2 == 0, i * v + v) == [1, 9]
    self.labels.transformList(k, v, k + v) == ['appweb', 'tierfront']
    [1, 2, 3].transformMap(i, v, i * v + v) == {0: 1, 1: 4, 2: 9} && self.labels.transformMap(k, v, k == 'app', v + '!') == {'app': 'web!'}
    self.labels.transformMapEntry(k, v, {v: k}) == {'web': 'app', 'front': 'tier'} && self.list.transformMapEntry(i, v, v > 1, {v: i}) == {3: 0, 2: 2}
    self.list.map(x, x > 1, x * 2) == [6, 4] && self.list.filter(x, x > 1) == [3, 2]
    # Lists (library/lists.go).
    self.list.sum() == 6 && self.list.min() == 1 && self.list.max() == 3 && !self.list.isSorted() && [1, 2, 2].isSorted() && [1.5, 1.5].sum() == 3.0
    self.list.indexOf(2) == 2 && self.list.lastIndexOf(9) == -1 && [1, 2, 1].lastIndexOf(1) == 2 && self.set.isSorted() && [duration('1h'), duration('1h')].sum() == duration('2h')
    self.set.max() == 'b' && [].sum() == 0
    # Texts (ext/strings.go, version 2), in characters.
    self.name.charAt(0) == 'ż' && self.name.charAt(4) == '' && self.name.indexOf('ó') == 1 && self.name.indexOf('x') == -1 && 'abab'.indexOf('b', 2) == 3
    'abab'.lastIndexOf('a') == 2 && 'abab'.lastIndexOf('a', 1) == 0 && 'a'.indexOf('') == 0 && self.name.lastIndexOf('w') == 3
    self.set.join('-') == 'a-b' && self.set.join() == 'ab' && self.set.join(',') == 'a,b' && 'ABC Ż'.lowerAscii() == 'abc Ż' && 'abc ż'.upperAscii() == 'ABC ż'
    'a-b-c'.replace('-', '+') == 'a+b+c' && 'a-b-c'.replace('-', '+', 1) == 'a+b-c' && 'abc'.replace('', '_') == '_a_b_c_'
    'a,b,c'.split(',') == ['a', 'b', 'c'] && 'a,b,c'.split(',', 2) == ['a', 'b,c'] && 'a,b'.split(',', 0) == [] && 'abc'.split('') == ['a', 'b', 'c']
    self.name.substring(1) == 'ółw' && self.name.substring(1, 2) == 'ó' && '  a b '.trim() == 'a b' && strings.quote('a') == '\'a\''.replace('\'', '\u0022')
    '%s is %d'.format([dyn('a'), 1]) == 'a is 1' && '%.2f %x %X %o %b %%'.format([dyn(1.5), 255, 255, 8, 5]) == '1.50 ff FF 10 101 %' && '%s'.format([[1, 2]]) == '[1, 2]'
    # Inside of lists and maps as an expression would write it (ext/formatting.go); keys in order.
    '%s'.format([self.set]) == '[\x22a\x22, \x22b\x22]' && '%s'.format([{2: dyn(1.5), 1: [dyn(null), true]}]) == '{1:[null, true], 2:1.500000}'
    '%s %s %s'.format([dyn(self.long), self.since, type(self.n)]) == '5400s 2024-03-01T02:30:00.250Z int' && '%s'.format([[duration('1s')]]).startsWith('[duration(')
    # A failure that is forgotten leaves nothing of its loop behind.
    [1].map(n, 1 / 0) == [1] || [2].map(n, [0].map(n, 1 / n) == [1] || n == 2) == [true]
    '%s %s %s'.format([dyn(true), null, dyn(1.5)]) == 'true null 1.5'
    'abc'.contains('b') && 'abc'.startsWith('a') && 'abc'.endsWith('c') && 'a' < 'b'
    # Regular expressions (library/regex.go); classes are ASCII, as in Go.
    'abc 123'.find('[0-9]+') == '123' && 'abc'.find('[0-9]+') == '' && 'a1b2'.findAll('[0-9]') == ['1', '2'] && 'a1b2'.findAll('[0-9]', 1) == ['1']
    'abc'.matches('^a.c$') && matches('abc', 'b') && !'٣'.matches('\\d') && self.name.matches('^.{4}$')
    # Sets (ext/sets.go).
    sets.contains([1, 2], [1]) && sets.equivalent([1, 2], [2, 1, 1]) && sets.intersects([dyn(1)], [1u]) && sets.contains(self.set, self.other) && !sets.contains([], [1])
    # URLs (library/urls.go).
    url('https://user@a.b:80/p%20q?x=1&x=2').getScheme() == 'https' && url('https://a.b:80/').getHost() == 'a.b:80' && url('https://a.b:80/').getHostname() == 'a.b'
    url('https://a.b:80/').getPort() == '80' && url('https://a.b/p%20q').getEscapedPath() == '/p%20q' && url('https://a.b/?x=1&x=2').getQuery() == {'x': ['1', '2']}
    isURL('https://a.b') && !isURL('../relative') && isURL('/path') && url('/path').getHost() == '' && url('https://[::1]:80/').getHostname() == '::1'
    # Quantities (library/quantity.go).
    quantity('1Gi').isGreaterThan(quantity('1G')) && quantity('1k') == quantity('1000') && quantity('50M').compareTo(quantity('50Mi')) == -1
    isQuantity('1.3Gi') && !isQuantity('1.3 Gi') && quantity('50k').add(20) == quantity('50020') && quantity('50k').sub(quantity('20k')).asInteger() == 30000
    sign(quantity('-1')) == -1 && quantity('1.5').asApproximateFloat() == 1.5 && quantity('50000').isInteger() && !quantity('0.5').isInteger()
    # Addresses (library/ip.go, cidr.go).
    ip('10.0.0.1').family() == 4 && ip('::1').family() == 6 && ip('127.0.0.1').isLoopback() && isIP('::1') && !isIP('1.2.3') && ip('0.0.0.0').isUnspecified()
    ip.isCanonical('::1') && !ip.isCanonical('0:0::1') && string(ip('2001:0db8::1')) == '2001:db8::1' && ip('8.8.8.8').isGlobalUnicast() && !isIP('::ffff:1.2.3.4')
    cidr('10.0.0.0/8').containsIP('10.1.2.3') && cidr('10.0.0.0/8').containsIP(ip('10.1.2.3')) && cidr('10.0.0.0/8').containsCIDR('10.1.0.0/16') && cidr('10.0.0.0/8').prefixLength() == 8
    cidr('10.1.2.3/8').masked() == cidr('10.0.0.0/8') && cidr('10.1.2.3/8').ip() == ip('10.1.2.3') && isCIDR('::/0') && !isCIDR('10.0.0.0/33') && string(cidr('10.0.0.0/8')) == '10.0.0.0/8'
    # Formats (library/format.go): none is valid, else what is wrong.
    !format.dns1123Label().validate('a-b').hasValue() && format.dns1123Label().validate('A_b').hasValue() && format.named('dns1123Label').hasValue()
    !format.named('nope').hasValue() && format.uuid().validate('x').value().size() == 1 && !format.labelValue().validate('').hasValue()
    # Versions (library/semverlib.go, 1.33).
    semver('1.2.3').major() == 1 && semver('1.2.3').isLessThan(semver('1.10.0')) && isSemver('1.0.0-rc.1') && !isSemver('1.0')
";

const FAILING: &[(&str, &str)] = &[
    ("self.absent == 'a'", "no such key: absent"),
    ("self.labels['nope'] == 'a'", "no such key: nope"),
    ("self.list[9] == 1", "index out of bounds: 9"),
    ("9223372036854775807 + self.n == 1", "integer overflow"),
    ("-9223372036854775808 - self.n == 1", "integer overflow"),
    ("0u - 1u == 1u", "unsigned integer overflow"),
    ("1 / (self.n - 3) == 1", "division by zero"),
    ("1 % (self.n - 3) == 1", "modulus by zero"),
    ("int(1e30) == 1", "integer overflow"),
    ("uint(-1) == 1u", "unsigned integer overflow"),
    (
        "int(self.name) == 1",
        "type conversion error from 'string' to 'int'",
    ),
    (
        "optional.none().value() == 1",
        "optional.none() dereference",
    ),
    (
        "self.since.getHours('Nowhere/At_All') == 1",
        "unknown time zone Nowhere/At_All",
    ),
    (
        "self.list.filter(x, x > 9).max() == 1",
        "max called on empty list",
    ),
    (
        "['a', 'a'].transformMapEntry(i, v, {v: i}) == {}",
        "insert failed: key a already exists",
    ),
    (
        "{'a': 1, 'a': 2} == {}",
        "insert failed: key a already exists",
    ),
    ("dyn(self.n).startsWith('a')", "no such overload"),
    ("dyn(self.n) < 'a'", "no such overload"),
];

const REFUSED: &[(&str, &str)] = &[
    ("self.name.matches('(a')", "invalid matches argument"),
    ("matches(self.name, '*')", "invalid matches argument"),
    (
        "self.name.find('[') == ''",
        "program instantiation failed: error parsing regexp",
    ),
    (
        "self.long == duration('1 hour')",
        "invalid duration argument",
    ),
    (
        "self.since == timestamp('yesterday')",
        "invalid timestamp argument",
    ),
    ("self.?nope.orValue('') == ''", "undefined field 'nope'"),
    (
        "self.?some.nope.orValue('') == ''",
        "undefined field 'nope'",
    ),
    (
        "self.?name.orValue(1) == 1",
        "found no matching overload for 'orValue'",
    ),
    (
        "self.labels[?1].hasValue()",
        "found no matching overload for '_[?_]'",
    ),
    (
        "self.list.all(i, v, v.size() > 0)",
        "found no matching overload for 'size'",
    ),
    ("self.list.all(i, v, w > 0)", "undeclared reference to 'w'"),
    (
        "self.list.transformList(i, v, v) == ['a']",
        "found no matching overload for '_==_'",
    ),
    (
        "self.list.all(i.x, v, true)",
        "argument must be a simple name",
    ),
    (
        "self.?name.optMap(x, x + 1).hasValue()",
        "found no matching overload for '_+_'",
    ),
    (
        "[?self.name].size() == 1",
        "expected type 'optional_type(dyn)' but found 'string'",
    ),
    // Of libraries that Kubernetes does not have, or not yet in its stable environment.
    (
        "self.list.sortBy(x, x)[0] == 1",
        "undeclared reference to 'sortBy'",
    ),
    ("self.list.sort()[0] == 1", "undeclared reference to 'sort'"),
    (
        "self.name.reverse() == ''",
        "undeclared reference to 'reverse'",
    ),
    (
        "lists.range(3).size() == 3",
        "undeclared reference to 'range'",
    ),
    (
        "math.greatest(1, 2) == 2",
        "undeclared reference to 'greatest'",
    ),
    (
        "authorizer.path('/').check('get').allowed()",
        "undeclared reference to 'authorizer'",
    ),
    ("Some{x: 1} == null", "undeclared reference to 'Some'"),
    (
        "self.n == 1.0",
        "found no matching overload for '_==_' applied to '(int, double)'",
    ),
    (
        "['a', 1].size() == 2",
        "expected type 'string' but found 'int'",
    ),
    (
        "self.map == self.turned",
        "found no matching overload for '_==_'",
    ),
];
