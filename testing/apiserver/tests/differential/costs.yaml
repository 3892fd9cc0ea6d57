# What rules of definitions are estimated to cost. There can be ten million values, so that an estimate too large is told
# in full.

- script: costs
  steps:
  - is: what calls cost
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: dears.costs.example.com}
      spec:
        group: costs.example.com
        scope: Namespaced
        names: {plural: dears, singular: dear, kind: Dear}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: array
                  maxItems: 10000000
                  items:
                    type: object
                    properties: {i: {type: integer}, x: {type: number}, s: {type: string, maxLength: 30}, t: {type: string, maxLength: 55}, u: {type: string}, e: {type: string, enum: [ab, abcdefghijklmnopqrstuvwxyz]}, b: {type: string, format: byte, maxLength: 40}, d: {type: string, format: duration}, w: {type: string, format: date-time}, l: {type: array, maxItems: 5, items: {type: string, maxLength: 20}}, n: {type: array, maxItems: 7, items: {type: integer}}, m: {type: object, maxProperties: 3, additionalProperties: {type: string, maxLength: 25}}, o: {type: object, properties: {a: {type: string, maxLength: 10}}}, p: {x-kubernetes-int-or-string: true}, q: {type: array, maxItems: 4, items: {type: object, properties: {r: {type: string, maxLength: 35}}}}, ul: {type: array, items: {type: string}}, um: {type: object, additionalProperties: {type: string}}, any: {type: object, x-kubernetes-preserve-unknown-fields: true}}
                    x-kubernetes-validations:
                    - rule: 'string(self.i) == ''a'''
                    - rule: 'string(self.i).contains(''a'')'
                    - rule: 'string(self.i).size() > 1'
                    - rule: 'string(self.x) == self.s'
                    - rule: 'string(self.i) == string(self.x)'
                    - rule: 'self.l.join() == ''a'''
                    - rule: 'self.l.join('','') == ''a'''
                    - rule: 'self.l.join('','').contains(''abc'')'
                    - rule: '[''a'', ''b''].join('','') == ''a'''
                    - rule: 'self.l.map(x, x).join('','') == ''a'''
                    - rule: 'self.l.isSorted()'
                    - rule: 'self.n.isSorted()'
                    - rule: 'self.l.max() == ''a'''
                    - rule: 'self.n.sum() > 1'
                    - rule: 'self.l.indexOf(''a'') > 0'
                    - rule: 'self.l.lastIndexOf(''a'') > 0'
                    - rule: 'self.s.indexOf(''a'') > 0'
                    - rule: 'self.s.lastIndexOf(''a'') > 0'
                    - rule: 'self.s.split('','').size() > 1'
                    - rule: 'self.s.split('','').exists(x, x == ''a'')'
                    - rule: 'self.s.split('','')[0] == ''a'''
                    - rule: 'self.s.split('','')[0].contains(''a'')'
                    - rule: 'self.s.split('','', 3).all(x, x == ''a'')'
                    - rule: 'self.s.replace(''a'', ''bcd'') == self.s'
                    - rule: 'self.s.replace(''a'', ''bcd'').contains(''abc'')'
                    - rule: 'self.s.replace(''a'', '''').contains(''abc'')'
                    - rule: 'self.s.lowerAscii() == ''a'''
                    - rule: 'self.s.lowerAscii().contains(''a'')'
                    - rule: 'self.s.charAt(1) == ''a'''
                    - rule: 'self.s.charAt(1).contains(''a'')'
                    - rule: 'self.s.substring(1) == ''a'''
                    - rule: 'self.s.substring(1, 2).contains(''a'')'
                    - rule: 'self.s.trim() == ''a'''
                    - rule: 'self.s.find(''a+'') == ''a'''
                    - rule: 'self.s.find(''a+'').contains(''b'')'
                    - rule: 'self.s.findAll(''a+'').size() > 1'
                    - rule: 'self.s.findAll(''a+'', 3).size() > 1'
                    - rule: 'self.s.matches(''^[a-z]+$'')'
                    - rule: 'self.s.matches(''^[a-z]([-a-z0-9]*[a-z0-9])?$'')'
                    - rule: 'self.s.contains(''abcdefghijkl'')'
                    - rule: 'self.s.startsWith(''abcdefghijklm'')'
                    - rule: 'self.s.endsWith(self.t)'
                    - rule: 'self.s + self.t == ''a'''
                    - rule: '(self.s + self.t).contains(''a'')'
                    - rule: 'self.s == self.t'
                    - rule: 'self.s < self.t'
                    - rule: 'self.s != ''abcdefghijklmn'''
                    - rule: '''a'' in self.m'
                    - rule: '''a'' in self.l'
                    - rule: 'self.s in [''a'', ''b'']'
                    - rule: 'self.i in [1, 2, 3]'
                    - rule: 'self.m.all(k, k == ''a'')'
                    - rule: 'self.m.all(k, k.contains(''a''))'
                    - rule: 'self.m.all(k, self.m[k] == ''a'')'
                    - rule: 'self.m.exists(k, self.m[k].contains(''a''))'
                    - rule: 'self.m[''a''] == ''b'''
                    - rule: 'self.m.a.contains(''b'')'
                    - rule: 'self.m.size() < 3'
                    - rule: 'size(self.l) < 3'
                    - rule: 'self.l[0] == ''a'''
                    - rule: 'self.l[0].contains(''a'')'
                    - rule: 'url(self.s).getHost() == ''a'''
                    - rule: 'url(self.s).getHost().contains(''a'')'
                    - rule: 'isURL(self.s)'
                    - rule: 'quantity(self.s).isLessThan(quantity(''1Gi''))'
    only: [/details/causes]
  - is: what loops and lists cost
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: dears.costs.example.com}
      spec:
        group: costs.example.com
        scope: Namespaced
        names: {plural: dears, singular: dear, kind: Dear}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: array
                  maxItems: 10000000
                  items:
                    type: object
                    properties: {i: {type: integer}, x: {type: number}, s: {type: string, maxLength: 30}, t: {type: string, maxLength: 55}, u: {type: string}, e: {type: string, enum: [ab, abcdefghijklmnopqrstuvwxyz]}, b: {type: string, format: byte, maxLength: 40}, d: {type: string, format: duration}, w: {type: string, format: date-time}, l: {type: array, maxItems: 5, items: {type: string, maxLength: 20}}, n: {type: array, maxItems: 7, items: {type: integer}}, m: {type: object, maxProperties: 3, additionalProperties: {type: string, maxLength: 25}}, o: {type: object, properties: {a: {type: string, maxLength: 10}}}, p: {x-kubernetes-int-or-string: true}, q: {type: array, maxItems: 4, items: {type: object, properties: {r: {type: string, maxLength: 35}}}}, ul: {type: array, items: {type: string}}, um: {type: object, additionalProperties: {type: string}}, any: {type: object, x-kubernetes-preserve-unknown-fields: true}}
                    x-kubernetes-validations:
                    - rule: 'quantity(self.s) == quantity(''1Gi'')'
                    - rule: 'isQuantity(self.s)'
                    - rule: 'ip(self.s).family() == 4'
                    - rule: 'isIP(self.s)'
                    - rule: 'ip.isCanonical(self.s)'
                    - rule: 'isCIDR(self.s)'
                    - rule: 'cidr(''10.0.0.0/8'').containsIP(self.s)'
                    - rule: 'cidr(''10.0.0.0/8'').containsIP(ip(self.s))'
                    - rule: 'cidr(''10.0.0.0/8'').containsCIDR(self.s)'
                    - rule: 'cidr(''10.0.0.0/8'').containsCIDR(cidr(self.s))'
                    - rule: 'cidr(self.s).ip() == ip(''10.0.0.1'')'
                    - rule: 'cidr(self.s).masked().prefixLength() == 8'
                    - rule: 'string(ip(self.s)) == self.s'
                    - rule: '!format.dns1123Label().validate(self.s).hasValue()'
                    - rule: '!format.named(''dns1123Label'').value().validate(self.s).hasValue()'
                    - rule: 'semver(self.s).major() == 1'
                    - rule: 'isSemver(self.s)'
                    - rule: 'semver(self.s).isLessThan(semver(''1.0.0''))'
                    - rule: 'sets.contains(self.l, [''a''])'
                    - rule: 'sets.intersects(self.l, [''a'', ''b''])'
                    - rule: 'sets.equivalent(self.l, self.l)'
                    - rule: 'self.?s.orValue('''') == ''a'''
                    - rule: 'self.?s.orValue('''').contains(''a'')'
                    - rule: 'self.?s.hasValue()'
                    - rule: 'self.?s == optional.of(''a'')'
                    - rule: 'optional.of(self.s).value() == ''a'''
                    - rule: 'optional.of(self.s).value().contains(''a'')'
                    - rule: 'has(self.s)'
                    - rule: 'has(self.s) && has(self.o.a)'
                    - rule: 'timestamp(self.s) < timestamp(''2020-01-01T00:00:00Z'')'
                    - rule: 'timestamp(''2020-01-01T00:00:00Z'').getFullYear() > 1'
                    - rule: 'duration(self.s) < duration(''1h'')'
                    - rule: 'self.d < duration(''1h'')'
                    - rule: 'self.d == duration(''1h'')'
                    - rule: 'self.w.getFullYear() == 2020'
                    - rule: 'int(self.s) == 1'
                    - rule: 'double(self.s) > 1.0'
                    - rule: 'bytes(self.s) == b''a'''
                    - rule: 'string(bytes(self.s)) == ''a'''
                    - rule: 'string(bytes(self.s)).contains(''a'')'
                    - rule: 'string(self.b) == ''a'''
                    - rule: 'type(self.s) == string'
                    - rule: 'dyn(self.s) == ''a'''
                    - rule: 'dyn(self.s).contains(''a'')'
                    - rule: 'self.i == 1 ? self.s == ''a'' : self.t.contains(''a'')'
                    - rule: '(self.i == 1 ? self.s : self.t).contains(''a'')'
                    - rule: '(self.i == 1 ? self.s : string(self.i)).contains(''a'')'
                    - rule: 'self.l.filter(x, x == ''a'').size() == 1'
                    - rule: 'self.l.map(x, x + ''a'').exists(y, y.contains(''b''))'
                    - rule: 'self.l.exists_one(x, x == ''a'')'
                    - rule: 'self.l.all(x, x.contains(''a''))'
                    - rule: 'self.l.all(x, self.l.all(y, x == y))'
                    - rule: 'self.l == [''a'']'
                    - rule: 'self.l == self.l'
                    - rule: 'self.l + self.l == self.l'
                    - rule: '(self.l + self.l).all(x, x == ''a'')'
                    - rule: 'self.l + [''a''] == [''b'']'
                    - rule: 'self.o.a == ''a'''
                    - rule: 'has(self.o.a)'
                    - rule: 'self.o == self.o'
                    - rule: 'self == self'
                    - rule: 'self.m == self.m'
                    - rule: 'self.m == {''a'': ''b''}'
                    - rule: '{''a'': self.s}.a == ''b'''
                    - rule: 'self.p == 1'
    only: [/details/causes]
  - is: what the rest costs
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: dears.costs.example.com}
      spec:
        group: costs.example.com
        scope: Namespaced
        names: {plural: dears, singular: dear, kind: Dear}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: array
                  maxItems: 10000000
                  items:
                    type: object
                    properties: {i: {type: integer}, x: {type: number}, s: {type: string, maxLength: 30}, t: {type: string, maxLength: 55}, u: {type: string}, e: {type: string, enum: [ab, abcdefghijklmnopqrstuvwxyz]}, b: {type: string, format: byte, maxLength: 40}, d: {type: string, format: duration}, w: {type: string, format: date-time}, l: {type: array, maxItems: 5, items: {type: string, maxLength: 20}}, n: {type: array, maxItems: 7, items: {type: integer}}, m: {type: object, maxProperties: 3, additionalProperties: {type: string, maxLength: 25}}, o: {type: object, properties: {a: {type: string, maxLength: 10}}}, p: {x-kubernetes-int-or-string: true}, q: {type: array, maxItems: 4, items: {type: object, properties: {r: {type: string, maxLength: 35}}}}, ul: {type: array, items: {type: string}}, um: {type: object, additionalProperties: {type: string}}, any: {type: object, x-kubernetes-preserve-unknown-fields: true}}
                    x-kubernetes-validations:
                    - rule: 'self.p == ''a'''
                    - rule: 'self.p == self.p'
                    - rule: 'string(self.p) == ''a'''
                    - rule: 'string(self.p).contains(''a'')'
                    - rule: 'int(self.p) == 1'
                    - rule: '''%s''.format([self.s]) == ''a'''
                    - rule: '''%s''.format([self.s]).contains(''a'')'
                    - rule: 'strings.quote(self.s) == ''a'''
                    - rule: 'strings.quote(self.s).contains(''a'')'
                    - rule: '-self.i == 1'
                    - rule: 'self.i + 1 > 2'
                    - rule: 'self.x == 1.5'
                    - rule: 'self.i == 1'
                    - rule: '!(self.i == 1)'
                    - rule: 'self.i > 1 && self.i < 5 || self.s == ''a'''
                    - rule: 'self.l.all(i, v, v == ''a'')'
                    - rule: 'self.m.all(k, v, v == ''a'')'
                    - rule: 'self.m.all(k, v, v.contains(''a''))'
                    - rule: 'self.l.transformList(i, v, v).size() == 1'
                    - rule: 'self.l.transformList(i, v, v).exists(x, x.contains(''a''))'
                    - rule: 'self.m.transformMap(k, v, v).size() == 1'
                    - rule: 'self.q.all(x, x.r == ''a'')'
                    - rule: 'self.q.exists(x, x.r.contains(''a''))'
                    - rule: 'self.q.map(x, x.r).isSorted()'
                    - rule: 'self.q.map(x, x.r).exists(y, y.contains(''a''))'
                    - rule: 'self.q.filter(x, x.r == ''a'').all(y, y.r.contains(''a''))'
                    - rule: 'self.q.all(x, x.r in self.l)'
                    - rule: 'self.e == ''abc'''
                    - rule: 'self.e.contains(''a'')'
                    - rule: 'self.u.contains(''a'')'
                    - rule: 'self.u == ''a'''
                    - rule: 'self.u == self.u'
                    - rule: 'self.ul.all(x, x == ''a'')'
                    - rule: 'self.um.all(k, k == ''a'')'
                    - rule: 'self.l.sum() == ''a'''
                    - rule: 'sign(quantity(self.s)) == 1'
                    - rule: 'quantity(self.s).sign() == 1'
                    - rule: 'nope(self.s) == 1'
                    - rule: 'self.?m[''a''] == optional.of(''web'')'
                    - rule: 'self.?m[''a''].orValue('''') == ''web'''
                    - rule: 'optional.of(1) == optional.of(self.i)'
                    - rule: 'self.n.min() == 1'
                    - rule: 'self.l.size() == 0 || self.l.min() == ''a'''
                    - rule: 'true'
                    - rule: '1 == 1'
                    - rule: '''a'' == ''b'''
                    - rule: '[1, 2, 3].all(x, x > 0)'
                    - rule: '[1, 2, 3].exists(x, x == self.i)'
                    - rule: '[''abcdefghijklmnopqrst'', ''b''].exists(x, x == self.s)'
                    - rule: '[''abcdefghijklmnopqrst'', ''b''].exists(x, self.s.contains(x))'
                    - rule: 'oldSelf == self'
                    - rule: 'self.s == oldSelf.s'
                    - rule: 'self.s.reverse() == ''a'''
    only: [/details/causes]
  - is: what costs more
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: dears.costs.example.com}
      spec:
        group: costs.example.com
        scope: Namespaced
        names: {plural: dears, singular: dear, kind: Dear}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: array
                  maxItems: 100000
                  items:
                    type: object
                    properties: {i: {type: integer}, x: {type: number}, s: {type: string, maxLength: 30}, t: {type: string, maxLength: 55}, u: {type: string}, e: {type: string, enum: [ab, abcdefghijklmnopqrstuvwxyz]}, b: {type: string, format: byte, maxLength: 40}, d: {type: string, format: duration}, w: {type: string, format: date-time}, l: {type: array, maxItems: 5, items: {type: string, maxLength: 20}}, n: {type: array, maxItems: 7, items: {type: integer}}, m: {type: object, maxProperties: 3, additionalProperties: {type: string, maxLength: 25}}, o: {type: object, properties: {a: {type: string, maxLength: 10}}}, p: {x-kubernetes-int-or-string: true}, q: {type: array, maxItems: 4, items: {type: object, properties: {r: {type: string, maxLength: 35}}}}, ul: {type: array, items: {type: string}}, um: {type: object, additionalProperties: {type: string}}, any: {type: object, x-kubernetes-preserve-unknown-fields: true}}
                    x-kubernetes-validations:
                    - rule: 'self.l.map(x, x + ''a'').exists(y, y.contains(''b''))'
                    - rule: 'self.s.split('','').exists(x, x == ''a'')'
                    - rule: 'self.l.all(x, self.l.all(y, x == y))'
                    - rule: 'string(bytes(self.s)).contains(''a'')'
                    - rule: 'self.l.transformList(i, v, v).exists(x, x.contains(''a''))'
                    - rule: '!format.dns1123Label().validate(self.s).hasValue()'
                    - rule: '!format.dns1123Label().validate(''a'').hasValue()'
                    - rule: '!format.dns1123Subdomain().validate(self.e).hasValue()'
                    - rule: 'self.d == self.d'
                    - rule: 'self.w == self.w'
                    - rule: 'self.w < self.w'
                    - rule: 'self.d < self.d'
                    - rule: '[self.s, self.t].exists(x, x == self.s)'
                    - rule: 'self.l.map(x, x).map(y, y).size() == 1'
                    - rule: 'self.l.map(x, x)[0].contains(''abc'')'
                    - rule: 'self.q.filter(x, x.r == ''a'').size() == 1'
                    - rule: 'self.l.filter(x, x.contains(''b'')).exists(y, y.contains(''b''))'
                    - rule: 'self.s.findAll(''a+'').exists(x, x.contains(''b''))'
                    - rule: 'self.l.exists(x, x in self.m)'
                    - rule: 'self.l.all(x, x.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))'
                    - rule: 'self.s.split(''.'').all(x, x.matches(''^[a-z]+$''))'
    only: [/details/causes]
  - is: what costs most
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
    body:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: dears.costs.example.com}
      spec:
        group: costs.example.com
        scope: Namespaced
        names: {plural: dears, singular: dear, kind: Dear}
        versions:
        - name: v1
          served: true
          storage: true
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: array
                  maxItems: 1000
                  items:
                    type: object
                    properties: {i: {type: integer}, x: {type: number}, s: {type: string, maxLength: 30}, t: {type: string, maxLength: 55}, u: {type: string}, e: {type: string, enum: [ab, abcdefghijklmnopqrstuvwxyz]}, b: {type: string, format: byte, maxLength: 40}, d: {type: string, format: duration}, w: {type: string, format: date-time}, l: {type: array, maxItems: 5, items: {type: string, maxLength: 20}}, n: {type: array, maxItems: 7, items: {type: integer}}, m: {type: object, maxProperties: 3, additionalProperties: {type: string, maxLength: 25}}, o: {type: object, properties: {a: {type: string, maxLength: 10}}}, p: {x-kubernetes-int-or-string: true}, q: {type: array, maxItems: 4, items: {type: object, properties: {r: {type: string, maxLength: 35}}}}, ul: {type: array, items: {type: string}}, um: {type: object, additionalProperties: {type: string}}, any: {type: object, x-kubernetes-preserve-unknown-fields: true}}
                    x-kubernetes-validations:
                    - rule: 'self.p == self.p'
                    - rule: 'self.u == self.u'
                    - rule: 'self.u.contains(''a'')'
                    - rule: 'string(self.p) == ''a'''
                    - rule: 'self.ul.all(x, x == ''a'')'
                    - rule: 'self.um.all(k, k == ''a'')'
                    - rule: 'self.um.all(k, self.um[k] == ''a'')'
                    - rule: 'self.u.matches(''^[a-z]+$'')'
                    - rule: 'self.u.startsWith(self.s)'
                    - rule: 'self.s.startsWith(self.u)'
                    - rule: 'self.ul == self.ul'
                    - rule: 'self.um == self.um'
                    - rule: 'self.ul.size() == 1'
                    - rule: 'self.s in self.ul'
                    - rule: 'self.ul.isSorted()'
                    - rule: 'self.f == 1'
                    - rule: 'self.any == self.any'
                    - rule: 'self.ul.exists_one(x, x == ''a'')'
    only: [/details/causes]
  - is: lists in lists
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, items: {type: object, properties: {b: {type: array, items: {type: object, properties: {c: {type: string, maxLength: 100, x-kubernetes-validations: [{rule: "self.contains('abc') && self != 'b'"}]}}}}}}}}}}}]}}
    only: [/kind, /details/causes]
  - is: maps in lists
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, items: {type: object, required: [name], properties: {name: {type: string}, b: {type: object, additionalProperties: {type: string, x-kubernetes-validations: [{rule: "self != 'b' && self != 'c' && self.size() < 5 && self.size() < 6 && self.size() < 7"}]}}}}}}}}}]}}
    only: [/kind, /details/causes]
  - is: a bounded list in an unbounded one
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, items: {type: object, properties: {b: {type: array, maxItems: 1000, items: {type: object, required: [c, k], properties: {k: {type: integer}, c: {type: string, maxLength: 100}}, x-kubernetes-validations: [{rule: "self.c.contains('abc') && self.c != 'b' && self.k > 1 && self.k < 3 && self.k != 2 && self.k != 4"}]}}}}}}}}}]}}
    only: [/kind, /details/causes]
  - is: an unbounded list in a bounded one
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, maxItems: 1000, items: {type: object, properties: {b: {type: array, items: {type: integer, x-kubernetes-validations: [{rule: 'self > 1 && self < 3 && self != 4 && self != 5'}]}}}}}}}}}]}}
    only: [/kind, /details/causes]
  - is: bounded lists
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, maxItems: 1000, items: {type: object, properties: {b: {type: array, maxItems: 5000, items: {type: integer, x-kubernetes-validations: [{rule: 'self > 1 && self < 3 && self != 4 && self != 5', messageExpression: 'string(self)'}]}}}}}}}}}]}}
    only: [/kind, /details/causes]
  - is: items with defaults
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, items: {type: object, required: [a, b], properties: {a: {type: string, default: x}, b: {type: boolean}, c: {type: string, format: date-time}}, x-kubernetes-validations: [{rule: "self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b && self.b"}]}}}}}}]}}
    only: [/kind, /details/causes]
  - is: a message that costs much
    do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All
    body: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: dears.costs.example.com}, spec: {group: costs.example.com, scope: Namespaced, names: {plural: dears, singular: dear, kind: Dear}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: array, maxItems: 1000, items: {type: string, x-kubernetes-validations: [{rule: 'self.size() > 1', messageExpression: "self + ' ' + self.replace('a', 'b')"}, {rule: 'self.size() > 2', messageExpression: "self.contains(self) ? 'a' : 'b'"}]}}}}}}]}}
    only: [/kind, /details/causes]
