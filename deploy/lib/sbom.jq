# A CycloneDX document of all crates that are in the programs named as arguments, from `cargo metadata`. $system has lines of
# Debian's source packages, with their versions, that are linked statically. $bundled is the console's licenses.txt.
def purl: "pkg:cargo/\(.name)@\(.version)";

($lock | split("[[package]]")[1:] | map(
    capture("name = \"(?<name>[^\"]+)\"\nversion = \"(?<version>[^\"]+)\"[\\s\\S]*checksum = \"(?<sum>[0-9a-f]+)\"")
    | {key: "\(.name)@\(.version)", value: .sum}) | from_entries) as $sums
| (.packages | map({key: .id, value: .}) | from_entries) as $packages
# What a program is linked with: neither its tests need it nor its build.
| (.resolve.nodes | map({key: .id, value: [.deps[] | select(any(.dep_kinds[]; .kind == null)) | .pkg]}) | from_entries) as $uses
| [.packages[] | select(.source == null and (.name | IN($ARGS.positional[]))) | .id] as $programs
| {found: $programs, next: $programs}
| until(.next == []; (([.next[] | $uses[.][]] | unique) - .found) as $new | {found: (.found + $new), next: $new})
| .found | sort as $found
| ($system | split("\n") | map(select(. != "") | split(" ") | {
    type: "library",
    "bom-ref": "pkg:deb/debian/\(.[0])@\(.[1] | @uri)",
    name: .[0],
    version: .[1],
    purl: "pkg:deb/debian/\(.[0])@\(.[1] | @uri)"
  })) as $of_debian
| ([$bundled | capture("(?m)^======== (?<name>[^ ]+) (?<version>[^:]+): (?<license>.*)$"; "g")
    | "pkg:npm/\(.name | sub("^@"; "%40"))@\(.version)" as $purl
    | {type: "library", "bom-ref": $purl, name, version, purl: $purl, licenses: [{expression: .license}]}] + $of_debian) as $linked
| {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: {
        timestamp: $time,
        component: {type: "application", "bom-ref": "forestay", name: "forestay", version: $version,
            licenses: [{expression: "Apache-2.0"}]}
    },
    components: ([$found[] | $packages[.] | {
        type: "library",
        "bom-ref": purl,
        name,
        version,
        purl: purl,
        licenses: (if .license then [{expression: (.license | gsub(" */ *"; " OR "))}] else [] end),
        hashes: ($sums["\(.name)@\(.version)"] | if . then [{alg: "SHA-256", content: .}] else [] end)
    }] + $linked),
    dependencies: ([{ref: "forestay", dependsOn: ([$programs[] | $packages[.] | purl] + ($linked | map(.purl)))}]
        + [$found[] | {ref: ($packages[.] | purl), dependsOn: ([$uses[.][] | $packages[.] | purl] | unique)}])
}
