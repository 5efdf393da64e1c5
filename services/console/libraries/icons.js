// The icons that the console uses of Lucide.
export {
  Box, Boxes, Cable, CalendarClock, Crown, DoorOpen, FileCode, FileCog, Folders, HardDrive, History, KeyRound, LayoutDashboard, Network,
  Rocket, ScrollText, Server, Shapes,
} from "lucide";
