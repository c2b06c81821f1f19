// The command init, which writes the files of a secured cluster into the current folder.
#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <sstream>
#include <string>
#include <vector>

#include "client/coordctl/certificates/authority.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/new_files.h"
#include "client/coordctl/io/text.h"
#include "raft/base/ascii.h"
#include "raft/base/date_time.h"
#include "raft/base/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "service/directory/member_list.h"
#include "service/settings/settings_file.h"

namespace coord::ctl {

namespace {

constexpr const char* kClusterFile = "cluster.conf";
// No certificate outlives the CA, so this leaves room for two renewals.
constexpr milliseconds kAuthorityLifetime = 3 * kLoginLifetime;
constexpr std::time_t kFoundingSeconds = 3600;

struct PlannedMember {
  std::string name;
  std::string host;  // without brackets
  int port = 0;      // for clients; the next one is for members

  std::string address(int at) const {
    return fmt::format(fmt::runtime(host.contains(':') ? "[{}]:{}" : "{}:{}"), host, at);
  }
  std::string client() const { return address(port); }
  std::string peer() const { return address(port + 1); }
  std::string entry() const { return name + '=' + peer(); }
  bool operator==(const PlannedMember&) const = default;
};
using PlannedMembers = std::vector<PlannedMember>;

// NAME=HOST[:PORT]
Result<PlannedMember> parse_planned(const std::string& item) {
  const auto wrong = [&item](const char* why) {
    return make_error(ErrorCode::kInvalidArgument, "{} {}", brief(item), why);
  };
  const std::size_t equals = item.find('=');
  if (equals == item.npos) return wrong("is not NAME=HOST or NAME=HOST:PORT");
  const std::string name(trim(item.substr(0, equals)));
  const std::string typed(trim(item.substr(equals + 1)));
  if (name == "root" || name == "cluster")
    return wrong("needs another name: root.pem and cluster.conf are taken");
  const Result<std::string> host = host_for_certificate(typed);
  if (!host) return host.error();
  const int port = is_ip_address(typed) ? 4701 : rpc::split_port(typed).port.value_or(4701);
  if (port == 0 || port == 65535) return wrong("needs a port from 1 to 65534");
  const PlannedMember member{.name = name, .host = lower_case(*host), .port = port};
  if (host->starts_with('*') || rpc::reach_of(member.peer()) == rpc::Reach::kNowhere) {
    return wrong("has a wildcard: name the address at which the member is reached");
  }
  return member;
}

Status check_distinct(const PlannedMember& member, const PlannedMembers& others) {
  if (others.size() >= limits::kVotersMax) {
    return make_error(ErrorCode::kInvalidArgument, "a cluster has at most {} members",
                      limits::kVotersMax);
  }
  for (const PlannedMember& other : others) {
    if (other.name == member.name) {
      return make_error(ErrorCode::kInvalidArgument, "there are two members named {}",
                        brief(member.name));
    }
    if (other.host != member.host || std::abs(other.port - member.port) > 1) continue;
    return make_error(ErrorCode::kInvalidArgument,
                      "{} and {} would share a port of {}: each uses PORT and the next one, so "
                      "write {}={}",
                      other.name, member.name, member.host, member.name,
                      member.address(other.port + 10));
  }
  return {};
}

struct ClusterText {
  std::string text = {};
  PlannedMembers listed = {};    // of both roles
  std::string last_voters = {};  // the last value of `members`, which may hold a whole list
};

Result<ClusterText> parse_cluster_text(const std::string& text) {
  const auto wrong = [](const std::string& why) {
    return make_error(ErrorCode::kInvalidArgument, "{}:{}", kClusterFile, why);
  };
  const auto settings = service::parse_settings(text);
  if (!settings) return wrong(settings.error().message);
  ClusterText cluster{.text = text};
  for (const auto& [name, values, line] : *settings) {
    const std::string key = lower_case(name);
    if ((key != "members" && key != "learners") || values.back().empty()) continue;
    const auto list = service::parse_cluster(fmt::format("{}", fmt::join(values, ",")));
    if (!list) return wrong(fmt::format("{}: {}", line, list.error().message));
    for (const auto& [member, peer] : *list) {
      cluster.listed.push_back(
          {member, lower_case(rpc::host_of(peer)), rpc::split_port(peer).port.value_or(0) - 1});
    }
    if (key == "members") cluster.last_voters = values.back();
  }
  if (cluster.last_voters.empty()) return wrong(" there is no line members = NAME=HOST:PORT,...");
  return cluster;
}

Result<ClusterText> read_cluster_text() {
  std::ifstream file(kClusterFile);
  if (!file) return file_error("open", kClusterFile);
  std::ostringstream text;
  text << file.rdbuf();
  return parse_cluster_text(text.str());
}

// Changes nothing else in the file. A comment may repeat the last value, so each place is tried.
Status append_voter(ClusterText& cluster, const PlannedMember& member) {
  const std::string& last = cluster.last_voters;
  for (std::size_t at = 0; (at = cluster.text.find(last, at)) != last.npos; ++at) {
    const auto edited = parse_cluster_text(
        std::string(cluster.text).insert(at + last.size(), ", " + member.entry()));
    if (!edited || edited->last_voters == last) continue;
    cluster = *edited;
    return {};
  }
  return make_error(ErrorCode::kInvalidArgument, "add {} to members in {}, and repeat this",
                    member.entry(), kClusterFile);
}

Result<PlannedMembers> plan_members(const std::string& list) {
  const auto items = service::split_list(list);
  if (!items) return items.error();
  PlannedMembers members;
  for (const std::string& item : *items) {
    const Result<PlannedMember> member = parse_planned(item);
    if (!member) return member.error();
    if (Status distinct = check_distinct(*member, members); !distinct) return distinct.error();
    members.push_back(*member);
  }
  return members;
}

// The names of --host in the first member's file that is at hand, so that a balancer can use a
// further member too.
std::vector<std::string> further_hosts_of(const PlannedMembers& members) {
  for (const PlannedMember& member : members) {
    const auto certificates = read_certificates(member.name + ".pem");
    if (!certificates) continue;
    std::vector<std::string> hosts = subject_of(certificates->front()).hosts;
    std::erase_if(
        hosts, [&](const std::string& host) { return host == member.name || host == member.host; });
    return hosts;
  }
  return {};
}

// A client of root.pem verifies the host that it dials, so a balancer's must be in every member's
// certificate.
Result<std::vector<std::string>> with_hosts_of(const std::vector<std::string>& endpoints,
                                               std::vector<std::string> hosts,
                                               const PlannedMembers& members) {
  for (const std::string& endpoint : endpoints) {
    const Result<std::string> host = host_for_certificate(endpoint);
    if (!host) return host.error();
    const auto is_own = [name = lower_case(*host)](const PlannedMember& member) {
      return name == member.host || name == lower_case(member.name);
    };
    if (std::ranges::none_of(members, is_own)) hosts.push_back(*host);
  }
  return hosts;
}

// Whether the member's machine has this host on an interface. A machine's own name often resolves
// to a loopback address there, and a cloud translates a public IPv4 address to a private one.
bool can_listen_on(const std::string& host) {
  in_addr address{};
  if (::inet_pton(AF_INET, host.c_str(), &address) != 1)
    return is_ip_address(host) || host == "localhost";
  const std::uint32_t bits = ntohl(address.s_addr);
  const auto is_in = [bits](std::uint32_t first, std::uint32_t second, int length) {
    return (bits ^ (first << 24 | second << 16)) >> (32 - length) == 0;
  };
  return is_in(10, 0, 8) || is_in(100, 64, 10) || is_in(127, 0, 8) || is_in(169, 254, 16) ||
         is_in(172, 16, 12) || is_in(192, 168, 16);
}

std::string settings_of(const PlannedMember& member, std::vector<std::string> hosts) {
  std::string text = fmt::format("name = {}\ncluster-file = {}\n", member.name, kClusterFile);
  if (can_listen_on(member.host)) {
    text += fmt::format("listen-client = {}\n", member.client());
  } else {
    text += fmt::format("listen-client = *:{}\nlisten-peer = *:{}\nadvertise-client = {}\n",
                        member.port, member.port + 1, member.client());
  }
  // For browsers. Once it is set, every client needs a listed name, and it takes no wildcard.
  std::erase_if(
      hosts, [&](const std::string& host) { return is_ip_address(host) || host == member.host; });
  const auto is_further = [&](const std::string& host) { return host != member.name; };
  if (std::ranges::any_of(hosts, is_further) &&
      std::ranges::none_of(hosts, [](const std::string& host) { return host.starts_with('*'); })) {
    text += fmt::format("http-hosts = {}\n", fmt::join(hosts, ","));
  }
  return text +
         fmt::format("tls-ca = {0}.pem\ntls-cert = {0}.pem\ntls-key = {0}.pem\n", member.name);
}

Status add_member_files(NewFiles& files, const PlannedMembers& members,
                        const std::vector<std::string>& further_hosts, const Authority& authority) {
  for (const PlannedMember& member : members) {
    std::vector<std::string> hosts = further_hosts;
    hosts.insert(hosts.begin(), member.host);
    const auto subject = make_subject(CertificateSubject::Kind::kMember, member.name, hosts);
    if (!subject) return subject.error();
    const auto issued = authority.issue(*subject, kLoginLifetime, "");
    if (!issued) return issued.error();
    Status done = write_pem(files.add(member.name + ".pem", 0600), *issued);
    if (done)
      done = files.add(member.name + ".conf", 0644).append(settings_of(member, subject->hosts));
    if (!done) return done;
  }
  return {};
}

Status write_new_cluster(const PlannedMembers& members, const std::vector<std::string>& hosts,
                         const Globals& globals, const std::string& deadline) {
  std::vector<std::string> endpoints;
  std::vector<std::string> entries;
  for (const PlannedMember& member : members) {
    endpoints.push_back(member.client());
    entries.push_back(member.entry());
  }
  if (globals.endpoints_is_flag) endpoints = globals.endpoints;
  const auto all_hosts = with_hosts_of(endpoints, hosts, members);
  if (!all_hosts) return all_hosts.error();
  const Result<Authority> authority = create_authority(kAuthorityLifetime);
  if (!authority) return authority.error();
  const auto root = authority->issue({.name = "root"}, kLoginLifetime,
                                     fmt::format("{}", fmt::join(endpoints, ",")));
  if (!root) return root.error();
  // With the members last, a truncated file is invalid.
  const std::string text = fmt::format("found-before = {}\nfirst-admin = root\nmembers = {}\n",
                                       deadline, fmt::join(entries, ", "));
  NewFiles files;
  Status done = write_pem(files.add("ca.key", 0600), authority->signer.key);
  if (done) done = write_pem(files.add("ca.crt", 0644), authority->signer.certificate);
  if (done) done = write_pem(files.add("root.pem", 0600), *root);
  if (done) done = add_member_files(files, members, *all_hosts, *authority);
  // Last, because --if-missing takes it for proof of the others.
  if (done) done = files.add(kClusterFile, 0644).append(text);
  if (done) done = files.publish();
  if (done) files.keep();
  return done;
}

Status write_further_members(const PlannedMembers& members, std::vector<std::string> hosts) {
  Result<ClusterText> cluster = read_cluster_text();
  if (!cluster) return cluster.error();
  if (hosts.empty()) hosts = further_hosts_of(cluster->listed);
  for (const PlannedMember& member : members) {
    // The operator may have listed it already, such as among the learners.
    if (std::ranges::contains(cluster->listed, member)) continue;
    if (Status distinct = check_distinct(member, cluster->listed); !distinct) return distinct;
    if (Status listed = append_voter(*cluster, member); !listed) return listed;
  }
  const Result<Authority> authority = read_authority(".");
  if (!authority) return authority.error();
  const auto write = [&cluster](PartialFile& file) { return file.append(cluster->text); };
  NewFiles files;
  Status done = add_member_files(files, members, hosts, *authority);
  if (done) done = files.publish();
  if (done) done = save_file(kClusterFile, 0644, PartialFile::IfExists::kReplace, write);
  if (done) files.keep();
  return done;
}

// `deadline` is empty for members that join.
void print_next_steps(const Printer& out, const PlannedMembers& members,
                      const std::string& deadline) {
  for (const PlannedMember& member : members) {
    const std::vector<std::string> files = {kClusterFile, member.name + ".conf",
                                            member.name + ".pem"};
    out.result(json_object()
                   .text("name", member.name)
                   .text("endpoint", member.client())
                   .texts("files", files),
               fmt::format("{}\t{}\t{}", member.name, member.client(), fmt::join(files, " ")));
  }
  const std::string& name = members.front().name;
  out.note(deadline.empty()
               ? "copy each new member's three files to its machine, and the changed cluster.conf "
                 "to all other members"
               : fmt::format("copy each member's three files to its machine, and start all members "
                             "before {} (found-before in cluster.conf)",
                             deadline));
  out.note(fmt::format("from a shell: coordd --config {}.conf", name));
  out.note("as a service:");
  out.note(fmt::format("  sudo install -o coord -m 600 {}.pem /etc/coord", name));
  out.note("  sudo install -m 644 cluster.conf /etc/coord");
  out.note(fmt::format("  sudo tee -a /etc/coord/coordd.conf < {}.conf", name));
  out.note("  sudo systemctl enable --now coordd");
  out.note("then, here: export COORDCTL_LOGIN=$PWD/root.pem; coordctl health");
  if (deadline.empty()) return;
  out.note("keep ca.key and root.pem private and off the members: each gives full access");
}

}  // namespace

ExitCode init(Context& context, const InitArguments& arguments) {
  const Printer& out = context.out();
  // Of two --add at once, one would drop the other's member. NFS may refuse the lock.
  const FileDescriptor folder(::open(".", O_RDONLY | O_CLOEXEC));
  (void)::flock(folder.get(), LOCK_EX);
  if (!arguments.add && is_taken(kClusterFile)) {
    if (!arguments.if_missing) {
      return out.fail(make_error(ErrorCode::kInUse,
                                 "{} exists: use an empty folder, or --add for a further member",
                                 kClusterFile));
    }
    out.note(fmt::format("unchanged: {} exists", kClusterFile));
    return ExitCode::kOk;
  }
  const Result<PlannedMembers> members = plan_members(arguments.members);
  if (!members) return out.usage(members.error().message);
  const auto end = static_cast<std::uint64_t>(std::time(nullptr) + kFoundingSeconds);
  const std::string deadline = arguments.add ? "" : format_time(end * 1000);
  const Status done =
      arguments.add ? write_further_members(*members, arguments.hosts)
                    : write_new_cluster(*members, arguments.hosts, context.globals(), deadline);
  if (!done) return out.fail(done.error());
  print_next_steps(out, *members, deadline);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
